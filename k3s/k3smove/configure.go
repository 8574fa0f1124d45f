package k3smove

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"kineshim/internal/fsutil"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
)

var (
	// datastoreFlags select k3s's datastore.
	datastoreFlags = []string{
		"datastore-endpoint", "datastore-cafile", "datastore-certfile", "datastore-keyfile", "cluster-init", "server",
	}
	tokenFlags = []string{"token", "token-file", "agent-token", "agent-token-file"}
)

// edits has the new text of configuration files, by their real paths.
type edits map[string]string

// editsWithout returns the edits that unset the flags, after checking that they can be written.
func (h *Host) editsWithout(flags ...string) (edits, error) {
	byName, err := h.K3s.Without(flags...)
	if err != nil {
		return nil, refuse("%v", err)
	}
	e := edits{}
	for name, text := range byName {
		path := name
		if name != h.K3s.DropIn { // which is replaced, even if it is a link
			if path, err = filepath.EvalSymlinks(name); err != nil {
				return nil, err
			}
		}
		if err := unix.Access(filepath.Dir(path), unix.W_OK); err != nil {
			return nil, refuse("%s must be edited, but can't be replaced: %v. Move k3s's datastore and token "+
				"settings to %s", path, err, k3sconfig.DefaultFile)
		}
		e[path] = text
	}
	return e, nil
}

// editsForKineshim returns the edits after which the drop-in alone sets the datastore and the tokens.
func (h *Host) editsForKineshim() (edits, error) {
	e, err := h.editsWithout(slices.Concat(datastoreFlags, tokenFlags)...)
	delete(e, h.K3s.DropIn)
	return e, err
}

func (e edits) paths() []string { return slices.Sorted(maps.Keys(e)) }

// write replaces each file, with the same owner and mode.
func (e edits) write() error {
	for _, path := range e.paths() {
		mode, uid, gid := os.FileMode(0o600), -1, -1
		if info, err := os.Stat(path); err == nil {
			owner := info.Sys().(*syscall.Stat_t)
			mode, uid, gid = info.Mode().Perm(), int(owner.Uid), int(owner.Gid)
		}
		err := fsutil.MkdirAll(filepath.Dir(path), 0o755)
		if err == nil {
			err = fsutil.WriteDurablyAs(path, []byte(e[path]), mode, uid, gid)
		}
		if err != nil {
			return fmt.Errorf("write k3s's configuration: %w", err)
		}
	}
	return nil
}

// warnOfOptions repeats the warnings of init about the options that k3s keeps in a migration.
func (h *Host) warnOfOptions(ctx context.Context) {
	mistakes, err := k3ssetup.FindMistakes(ctx, h.Config, h.K3s)
	if err != nil {
		h.warn("check k3s's configuration: " + err.Error())
	}
	for _, m := range mistakes {
		h.warn(m.Problem + ": " + m.Remedy)
	}

	k3ssetup.WarnOfNodeIP(h.Config, h.K3s, h.warn)
}

// pointAtKineshim writes the drop-in, and then the edits, so that k3s always has an endpoint.
func (h *Host) pointAtKineshim(e edits, tokens k3sconfig.Tokens) error {
	d, err := k3ssetup.NewDropIn(h.Config, h.K3s, tokens)
	if err == nil {
		_, err = d.Write(h.K3s)
	}
	if err == nil {
		err = e.write()
	}
	if err != nil {
		return err
	}

	wasDisabled, _ := k3ssetup.DisablesForcedDetach(h.K3s.Flags()[k3ssetup.ControllerFlag])
	if notice := d.Notice(); notice != "" && !wasDisabled {
		h.say("%s", notice)
	}
	return d.CheckEffective(h.K3s.Root)
}

// shareTokens stores the tokens for the server that will one day replace the other one.
func (h *Host) shareTokens(tokens k3sconfig.Tokens) error {
	rehearsal, err := k3ssetup.IsRehearsal(h.Config.DataDir)
	if err != nil {
		return err
	}
	return k3ssetup.Settings{Tokens: tokens, Rehearsal: rehearsal}.Save(h.Config.DataDir)
}
