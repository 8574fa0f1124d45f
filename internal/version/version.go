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

// unnumbered has the numbers of the releases that report their commit as their version.
var unnumbered = map[string]string{
	"0c863f4826bc09280f9d7b45dab0307484c82a3b": "0.1.0",
	"5280d9ede38d91ae27854c3e3d2df7461b7306f1": "0.2.0",
}

// shortestCommit is the length of git's shortest default abbreviation. It grows with the clone.
const shortestCommit = 7

// Name returns what operators call the version that a member reports. Use it for text only: the
// API and JSON keep the reported value, which older programs compare with their own.
func Name(reported string) string {
	for commit, number := range unnumbered {
		if len(reported) >= shortestCommit && strings.HasPrefix(commit, reported) {
			return number
		}
	}
	return reported
}
