package kubecheck

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/cli/textinput"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
)

var (
	datastoreFlag   = regexp.MustCompile(`(^|\s)--datastore-endpoint[\s=]`)
	datastoreKey    = regexp.MustCompile(`(?m)^['"]?datastore-endpoint['"]?\s*:`)
	clusterInitFlag = regexp.MustCompile(`(^|\s)--cluster-init(\s|=true|$)`)
	clusterInitKey  = regexp.MustCompile(`(?m)^['"]?cluster-init['"]?\s*:\s*['"]?true`)
)

// CheckDatastore finds what makes k3s use its embedded etcd although it has a datastore-endpoint.
// That happens after a migration from embedded etcd.
func (s Server) CheckDatastore(k3s probe.Unit, configFile, etcdDir string) health.Report {
	if !k3s.Installed() || !datastoreFlag.MatchString(k3s["ExecStart"]) && !inK3sConfig(configFile, datastoreKey) {
		return nil
	}
	f := finding.Group{Check: DatastoreCheck}
	switch _, err := os.Stat(filepath.Join(etcdDir, "member")); {
	case errors.Is(err, fs.ErrPermission):
		f.Unsure("sudo shimctl doctor", "can't check whether k3s has an embedded etcd in %s", etcdDir)
	case err == nil:
		f.Fail(healthcode.K3sNotMigrated, "sudo shimctl k3s migrate",
			"k3s has an embedded etcd in %s, and uses that instead of its datastore-endpoint", etcdDir)
	}
	if clusterInitFlag.MatchString(k3s["ExecStart"]) || inK3sConfig(configFile, clusterInitKey) {
		f.Fail(healthcode.K3sNotMigrated,
			"remove cluster-init from "+configFile+", or from the command in k3s.service; then: systemctl restart k3s",
			"k3s has both cluster-init and datastore-endpoint, which are mutually exclusive")
	}
	if f.All == nil {
		f.OK("k3s uses its datastore-endpoint and has no embedded etcd")
	}
	return f.All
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
