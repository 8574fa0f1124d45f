package version

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"kineshim/testkit/testenv"
)

func TestFromBuild_HasTheFormatOfTheScript(t *testing.T) {
	checkout := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{{Key: "vcs.revision", Value: "0123abcdef0123abcdef"},
			{Key: "vcs.time", Value: "2026-03-04T05:06:07Z"}, {Key: "vcs.modified", Value: modified}}
	}
	for _, c := range []struct {
		file     string
		settings []debug.BuildSetting
		want     string
	}{
		{"1.2.0-dev\n", checkout("false"), "1.2.0-dev.20260304050607+0123abcd"},
		{"1.2.0-dev\n", checkout("true"), "1.2.0-dev.20260304050607+0123abcd.dirty"},
		{"1.2.0-dev\n", nil, "1.2.0-dev"},
		{"1.2.0-rc1\n", checkout("false"), "1.2.0-rc1"},
		{"1.2.0\r\n", checkout("true"), "1.2.0+dirty"},
	} {
		if got := fromBuild(c.file, c.settings); got != c.want {
			t.Errorf("%q, %v: got %q, want %q", c.file, c.settings, got, c.want)
		}
	}
}

func TestScript_DependsOnlyOnTheCommit(t *testing.T) {
	testenv.Program(t, "git")
	sources, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	if err := testenv.DependOn(sources+"/scripts/version.sh", sources+"/.gitattributes"); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	run := func(script string) string {
		t.Helper()
		cmd := exec.Command("bash", "-ec", script)
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "SOURCES=" + sources, "TZ=Asia/Tokyo",
			"GIT_COMMITTER_DATE=2026-03-04T05:06:07Z"}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	// If these sources are an archive themselves, the script's placeholder has been filled in.
	commit := run(`git config --global user.name test; git config --global user.email test@example.com
		git -c init.defaultBranch=main init -q full; cd full; git commit -q --allow-empty -m first; git tag v9
		mkdir scripts; cp "$SOURCES/.gitattributes" .; echo 1.2.0-dev >VERSION
		sed -E '/^stamp=/s/[0-9a-f]{40} [0-9]+/$Format:%H %ct$/' "$SOURCES/scripts/version.sh" >scripts/version.sh
		git add .; git commit -q -m second; git rev-parse HEAD`)
	development := "1.2.0-dev.20260304050607+" + commit[:8]
	for _, c := range []struct{ prepare, want string }{
		{"cd full", development},
		{"git clone -q --depth 1 --no-tags file://$PWD/full shallow; cd shallow", development},
		{"mkdir archive; git -C full archive HEAD | tar -x -C archive; cd archive", development},
		{"cp -r full copy; cd copy; rm -rf .git", "1.2.0-dev"},
		{"cd full; echo >>.gitattributes", development + ".dirty"},
		{`cd full; printf '1.2.0\r\n' >VERSION`, "1.2.0+dirty"},
		{"cd full; git commit -q -a -m release", "1.2.0"},
	} {
		if got := run(c.prepare + "; bash scripts/version.sh"); got != c.want {
			t.Errorf("%s: got %q, want %q", c.prepare, got, c.want)
		}
	}
}
