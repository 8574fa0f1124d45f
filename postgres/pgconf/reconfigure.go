package pgconf

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/postgres"
)

// operatorConfig is the part of postgres.Config that can change while the server runs.
type operatorConfig struct {
	settings     map[string]string
	applications []postgres.Application
}

func (w *Writer) operator() operatorConfig {
	if c := w.reconfigured.Load(); c != nil {
		return *c
	}
	return operatorConfig{w.cfg.Settings, w.cfg.Applications}
}

// Applications returns Config.Applications, or their replacement.
func (w *Writer) Applications() []postgres.Application { return w.operator().applications }

// HasSettings reports whether the operator has configured any settings.
func (w *Writer) HasSettings() bool { return len(w.operator().settings) > 0 }

// Reconfigure replaces Config.Settings and Config.Applications for all files that are written from
// now on.
func (w *Writer) Reconfigure(settings map[string]string, applications []postgres.Application) {
	w.reconfigured.Store(&operatorConfig{WithoutIgnored(settings, w.log), applications})
}

// Rewrite writes the files that depend on them, for a server that has started. The caller holds the
// operation lock.
func (w *Writer) Rewrite() error {
	if err := w.write(w.ConfPath(), w.renderConf(true)); err != nil {
		return err
	}
	return w.write(w.HBAPath(), w.renderHBA())
}

// reloadableContexts are the values of pg_settings.context that need no restart.
var reloadableContexts = []string{"sighup", "superuser-backend", "backend", "superuser", "user"}

// Reloadable returns the settings that PostgreSQL can change without a restart. It needs no running
// server. Settings of extensions, and those for developers, are missing.
func (w *Writer) Reloadable(ctx context.Context) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, tryTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(w.runner.BinDir(), "postgres"), "--describe-config")
	cmd.Dir, cmd.Env = "/", []string{"LC_ALL=C"}
	out, err := w.dir.User.Apply(cmd).Output()
	if err != nil {
		return nil, fmt.Errorf("postgres --describe-config: %w", err)
	}
	all := map[string]bool{}
	for line := range strings.Lines(string(out)) {
		if f := strings.Split(line, "\t"); len(f) > 1 && slices.Contains(reloadableContexts, f[1]) {
			all[strings.ToLower(f[0])] = true
		}
	}
	return all, nil
}
