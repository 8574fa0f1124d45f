package k3sdata

import (
	"regexp"
	"slices"
	"strconv"
)

// Field numbers, from Kubernetes' generated.proto files.
const (
	statusNodeInfo     = 7
	infoKubeletVersion = 7
)

// releaseName matches a release such as v1.34.1+k3s1. Nothing else may get into a shell command.
var releaseName = regexp.MustCompile(`^v(\d{1,4})\.(\d{1,4})\.(\d{1,4})(?:-rc\d{1,4})?(?:\+k3s(\d{1,4}))?$`)

// ServerVersion returns the newest release of k3s that a server's Node reports; "" if there is none.
// Unlike the other server, the datastore also knows that while the server is down, and after a
// restore.
func (c *Cluster) ServerVersion() (newest string) {
	for _, n := range c.Nodes {
		v := string(object(n.stored.Value).first(nodeStatus).first(statusNodeInfo).first(infoKubeletVersion))
		if n.Server && slices.Compare(releaseNumbers(v), releaseNumbers(newest)) > 0 {
			newest = v
		}
	}
	return newest
}

// releaseNumbers returns nil if version isn't the name of a release.
func releaseNumbers(version string) (numbers []int) {
	m := releaseName.FindStringSubmatch(version)
	for i := 1; i < len(m); i++ {
		n, _ := strconv.Atoi(m[i]) // a missing one is 0
		numbers = append(numbers, n)
	}
	return numbers
}
