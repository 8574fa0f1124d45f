// Package version names the build.
package version

import (
	"runtime/debug"
	"strings"
	"time"

	"kineshim"
)

// Version is set by the linker, to what scripts/version.sh prints. After a plain go build, it is
// derived from the file VERSION and Go's build information.
var Version string

// The linker can't set a variable whose initializer calls a function.
func init() {
	if Version != "" {
		return
	}
	var settings []debug.BuildSetting
	if info, ok := debug.ReadBuildInfo(); ok {
		settings = info.Settings
	}
	Version = fromBuild(kineshim.VersionFile, settings)
}

// commitDigits is how much of its commit a development version names.
const commitDigits = 8

// fromBuild returns what scripts/version.sh prints, with two exceptions: for Go, untracked files make
// a checkout dirty too, and a git archive or a linked worktree has no commit.
func fromBuild(versionFile string, settings []debug.BuildSetting) string {
	build := map[string]string{}
	for _, s := range settings {
		build[s.Key] = s.Value
	}
	version, dirty := strings.TrimSpace(versionFile), "+dirty"
	commit := build["vcs.revision"]
	at, err := time.Parse(time.RFC3339, build["vcs.time"])
	if strings.HasSuffix(version, "-dev") && err == nil && len(commit) >= commitDigits {
		version += "." + at.UTC().Format("20060102150405") + "+" + commit[:commitDigits]
		dirty = ".dirty"
	}
	if build["vcs.modified"] == "true" {
		version += dirty
	}
	return version
}
