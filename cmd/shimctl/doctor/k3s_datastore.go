package doctor

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/k3s/k3sconfig"
)

const (
	datastoreCheck = "k3s's datastore"
	// k3sEtcd is where k3s keeps its embedded etcd, below its data directory.
	k3sEtcd = "/var/lib/rancher/k3s/server/db/etcd"
)

var (
	datastoreFlag   = regexp.MustCompile(`(^|\s)--datastore-endpoint[\s=]`)
	datastoreKey    = regexp.MustCompile(`(?m)^['"]?datastore-endpoint['"]?\s*:`)
	clusterInitFlag = regexp.MustCompile(`(^|\s)--cluster-init(\s|=true|$)`)
	clusterInitKey  = regexp.MustCompile(`(?m)^['"]?cluster-init['"]?\s*:\s*['"]?true`)
)

// checkDatastore finds what makes k3s use its embedded etcd although it has a datastore-endpoint.
// That happens after a migration from embedded etcd.
func (n *node) checkDatastore(k3s unit, configFile, etcdDir string) []Finding {
	if !k3s.installed() || !datastoreFlag.MatchString(k3s["ExecStart"]) && !inK3sConfig(configFile, datastoreKey) {
		return nil
	}
	f := findings{check: datastoreCheck}
	switch _, err := os.Stat(filepath.Join(etcdDir, "member")); {
	case errors.Is(err, fs.ErrPermission):
		f.warn("sudo shimctl doctor", "can't check whether k3s has an embedded etcd in %s", etcdDir)
	case err == nil:
		f.fail("sudo shimctl k3s migrate",
			"k3s has an embedded etcd in %s, and uses that instead of its datastore-endpoint", etcdDir)
	}
	if clusterInitFlag.MatchString(k3s["ExecStart"]) || inK3sConfig(configFile, clusterInitKey) {
		f.fail("remove cluster-init from "+configFile+", or from the command in k3s.service; then: systemctl restart k3s",
			"k3s has both cluster-init and datastore-endpoint, which are mutually exclusive")
	}
	if f.all == nil {
		f.ok("k3s uses its datastore-endpoint and has no embedded etcd")
	}
	return f.all
}

// inK3sConfig searches k3s's configuration file, and the files in the directory beside it. It
// ignores files that it can't read.
func inK3sConfig(configFile string, key *regexp.Regexp) bool {
	files, _ := k3sconfig.Files(configFile)
	for _, path := range files {
		if b, err := os.ReadFile(path); err == nil && key.Match(textinput.Lenient(b)) {
			return true
		}
	}
	return false
}
