package k3ssetup

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

// configure writes the drop-in below root, and returns the resulting configuration.
func configure(t *testing.T, cfg config.Node, root string) k3sconfig.Server {
	t.Helper()
	d, err := NewDropIn(cfg, inspect(t, root), k3sconfig.Tokens{Server: "token"})
	k3stest.Must(t, err)
	_, err = d.Write(inspect(t, root))
	k3stest.Must(t, err)
	return inspect(t, root)
}

func forcesDetach(k k3sconfig.Server) bool {
	disabled, _ := DisablesForcedDetach(k.Flags()[ControllerFlag])
	return !disabled
}

func TestDropIn_DisablesTheForcedDetach(t *testing.T) {
	const program = "usr/local/bin/k3s"
	installed := func(release string) map[string]string {
		return map[string]string{
			program: "#!/bin/sh\necho k3s version " + release + "\n", k3stest.ServerDir + "token": "token",
		}
	}
	configured := func(arg string) map[string]string {
		return map[string]string{k3sconfig.DefaultFile: ControllerFlag + ": [" + arg + "]"}
	}

	for name, c := range map[string]struct {
		files      map[string]string
		wantForced bool
	}{
		"a new machine":         {nil, false},
		"a running k3s":         {installed("v1.30.0+k3s1"), false},
		"a k3s that is too old": {installed("v1.29.15+k3s1"), true},
		"other arguments":       {configured("v=2"), false},
		"the operator wants it": {configured(detachOption + "=false"), true},
	} {
		root := t.TempDir()
		k3stest.WriteFiles(t, root, c.files)
		if c.files[program] != "" {
			k3stest.Must(t, os.Chmod(filepath.Join(root, program), 0o700))
		}

		for run := range 2 {
			if got := forcesDetach(configure(t, nodeAt(t, "192.168.1.10", withVIP), root)); got != c.wantForced {
				t.Errorf("%s, run %d: the forced detach is on: %v, want %v", name, run, got, c.wantForced)
			}
		}
	}
}

func TestFitRelease_LetsAnOldK3sStart(t *testing.T) {
	for release, wantForced := range map[string]bool{"v1.29.15+k3s1": true, "v1.30.0+k3s1": false, "": false} {
		root, cfg := t.TempDir(), nodeAt(t, "192.168.1.10", withVIP)
		configure(t, cfg, root)

		k3stest.Must(t, FitRelease(cfg, root, release))
		if got := forcesDetach(inspect(t, root)); got != wantForced {
			t.Errorf("%q: the forced detach is on: %v, want %v", release, got, wantForced)
		}
	}
}
