package k3sdata

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Field numbers, from Kubernetes' generated.proto files.
const (
	statusNodeInfo     = 7
	infoKubeletVersion = 7
)

// Kubernetes' version skew policy: how many minor versions a Node may be behind an API server.
const (
	maxServerSkew = 1
	maxAgentSkew  = 3
)

// releaseName matches a release such as v1.34.1+k3s1. Nothing else may get into a shell command.
var releaseName = regexp.MustCompile(`^v(\d{1,4})\.(\d{1,4})\.(\d{1,4})(?:-rc(\d{1,4}))?(?:\+k3s(\d{1,4}))?$`)

// IsRelease reports whether version has the form that k3s's installer needs.
func IsRelease(version string) bool {
	return releaseName.MatchString(version) && strings.Contains(version, "+k3s")
}

// CanDisableLoadBalancer reports whether a release's agent has the option disable-apiserver-lb. An
// agent exits if it gets an unknown option.
func CanDisableLoadBalancer(version string) bool { return !isOlder(version, "v1.28.4+k3s1") }

// Version returns the release that the Node reports; "" if that isn't the name of one.
func (n Node) Version() string {
	reported := object(n.stored.Value).first(nodeStatus).first(statusNodeInfo).first(infoKubeletVersion)
	return releaseName.FindString(string(reported))
}

// ServerVersion returns the newest release of k3s that a server's Node reports; "" if there is none.
// Unlike the other server, the datastore also knows that while the server is down, and after a
// restore.
func (c *Cluster) ServerVersion() (newest string) {
	for _, n := range c.Nodes {
		if n.Server && isOlder(newest, n.Version()) {
			newest = n.Version()
		}
	}
	return newest
}

// VersionOfServer returns the release that a server's Node reports; "" if it is unknown.
func (c *Cluster) VersionOfServer(name string) string {
	for _, n := range c.Nodes {
		if n.Server && n.Name == name {
			return n.Version()
		}
	}
	return ""
}

// CheckServerUpgrade returns why the server with this Node must not install target, which must be a release.
func (c *Cluster) CheckServerUpgrade(name, target string) error {
	current := c.VersionOfServer(name)
	if current == "" {
		return fmt.Errorf("k3s's version on this server is unknown, because no server's Node named %s reports one: "+
			"see k3s kubectl get nodes. To install k3s for the first time, omit --version", name)
	}
	if err := c.requireServerVersions(); err != nil {
		return err
	}
	if isOlder(target, current) {
		return downgradeError(name, current, target)
	}

	for _, n := range c.Nodes {
		if err := n.checkSkew(target); err != nil {
			return err
		}
	}
	return nil
}

// CheckAgentUpgrade returns why some agent must not install target, which must be a release.
func (c *Cluster) CheckAgentUpgrade(target string) error {
	if err := c.requireServerVersions(); err != nil {
		return err
	}

	for _, n := range c.Nodes {
		switch {
		case n.Server && isOlder(n.Version(), target):
			return fmt.Errorf("an agent must not be newer than a server, and %s runs %s. First upgrade both servers",
				n.Name, n.Version())
		case !n.Server && isOlder(target, n.Version()):
			return downgradeError(n.Name, n.Version(), target)
		}
	}
	return nil
}

func downgradeError(name, current, target string) error {
	return fmt.Errorf("%s would be a downgrade, which Kubernetes doesn't support: %s runs %s. "+
		"Choose that release or a newer one", target, name, current)
}

func (c *Cluster) requireServerVersions() error {
	servers := 0
	for _, n := range c.Nodes {
		if !n.Server {
			continue
		}
		if n.Version() == "" {
			return fmt.Errorf("k3s's version on %s is unknown: start k3s there, or delete its Node if it is gone", n.Name)
		}
		servers++
	}

	if servers < 2 {
		return errors.New("k3s's version is unknown on a server that has no Node: see k3s kubectl get nodes. " +
			"First install or start k3s there, without the option disable-agent")
	}
	return nil
}

// checkSkew returns an error if the Node is known to be too old for an API server of the release target.
func (n Node) checkSkew(target string) error {
	has, wanted := releaseNumbers(n.Version()), releaseNumbers(target)
	if has == nil {
		return nil
	}

	major, lastMinor := has[0], has[1]+maxAgentSkew
	if n.Server {
		lastMinor = has[1] + maxServerSkew
	}
	if slices.Compare(wanted[:2], []int{major, lastMinor}) <= 0 {
		return nil
	}
	return fmt.Errorf("%s is too new: while %s runs %s, a server may run at most v%d.%d. "+
		"Upgrade all nodes by one minor version at a time", target, n.Name, n.Version(), major, lastMinor)
}

// isOlder reports whether release a precedes b. An unknown version precedes all releases.
func isOlder(a, b string) bool { return slices.Compare(releaseNumbers(a), releaseNumbers(b)) < 0 }

// releaseNumbers returns the major, minor, patch, k3s and release candidate numbers, by which releases are
// ordered; nil if version isn't the name of a release.
func releaseNumbers(version string) []int {
	m := releaseName.FindStringSubmatch(version)
	if m == nil {
		return nil
	}

	number := func(group int) int {
		n, _ := strconv.Atoi(m[group]) // a missing one is 0
		return n
	}
	candidate := number(4)
	if m[4] == "" { // the final release follows its candidates
		candidate = math.MaxInt
	}
	return []int{number(1), number(2), number(3), number(5), candidate}
}
