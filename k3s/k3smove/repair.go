package k3smove

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
)

// removedDir, in a backup, has what a repair has removed.
const removedDir = "removed"

const repairCommand = "shimctl k3s repair"

const lostTokenWarning = `no token on this server decrypts k3s's keys in the data, but the server
still has the keys themselves. k3s will store them again with its current token, which agents and
other servers then need too. To keep the old token instead, pass it with --token-file. An agent may
have it, in /etc/systemd/system/k3s-agent.service.env.`

const ownKeysWarning = `%s has secrets-encryption too, and may have generated a key of its own, which
it will lose. First save its server/cred/encryption-config.json, and the Secrets that only it can read:
see docs/set-up/k3s.md.`

// MissingEncryption explains Diagnosis.NeedsEncryption.
const MissingEncryption = "the data is from a k3s with secrets-encryption, and its Secrets are unreadable without it"

// explainWrongToken is for ErrWrongToken. given is the token from --token-file, if any.
func explainWrongToken(given, command string) error {
	if given != "" {
		return fmt.Errorf("%w than the one in --token-file: it must be the server token, from the time of the data",
			k3sdata.ErrWrongToken)
	}
	return fmt.Errorf("%w than any on this server.\nSave the server token from the time of the data in a file, "+
		"and run: sudo %s --token-file FILE", k3sdata.ErrWrongToken, command)
}

// checkGivenToken refuses to continue with another token than the one that the operator has given.
func (h *Host) checkGivenToken(fitting, command string) error {
	if h.Token != "" && h.Token != fitting {
		return refuse("%v", explainWrongToken(h.Token, command))
	}
	return nil
}

func (h *Host) diagnose(ctx context.Context) (*k3sdata.Diagnosis, error) {
	d, err := k3sdata.Diagnose(ctx, h.Datastore, h.K3s, h.knownTokens()...)
	if errors.Is(err, k3sdata.ErrWrongToken) || err == nil && d.LostToken && h.Token != "" {
		return nil, explainWrongToken(h.Token, repairCommand)
	}
	if err == nil && d.NeedsEncryption {
		h.say("Warning: %s. Add secrets-encryption: true to k3s's config.yaml.", MissingEncryption)
	}
	if err == nil && d.Unknown {
		h.say("Warning: %s.", k3sdata.UnknownFormat)
	}
	return d, err
}

// Repair makes k3s's tokens and files match the datastore. It restarts a running k3s if it has to.
func (h *Host) Repair(ctx context.Context) error {
	unlock, err := h.lock()
	if err != nil {
		return err
	}
	defer unlock()
	if command, err := Unfinished(h.K3s); err != nil {
		return err
	} else if command != "" {
		return refuse("%s was interrupted: run it again first", command)
	}
	if !UsesNode(h.K3s, h.Config) {
		return refuse("k3s on this server doesn't use kineshim. If it has data, see shimctl k3s migrate; " +
			"otherwise, shimctl k3s configure")
	}
	d, err := h.diagnose(ctx)
	if err != nil {
		return fmt.Errorf("%w\nnothing has changed", err)
	}
	if len(d.Problems()) == 0 && d.Unknown {
		h.say("Nothing has changed.")
		return nil
	}
	if len(d.Problems()) == 0 {
		h.say("k3s on this server matches the datastore.")
		return nil
	}
	h.listProblems(d)
	if h.DryRun {
		h.say("Nothing has changed.")
		return nil
	}
	if d.LostToken {
		if err := h.agreeToNewToken(ctx); err != nil {
			return err
		}
	}
	if len(d.OwnKeysOn) > 0 {
		// Not skipped by --yes, because the other key's Secrets would become unreadable.
		h.say("Warning: "+ownKeysWarning, strings.Join(d.OwnKeysOn, " and "))
		if err := h.Confirm(ctx, "keep only this key"); err != nil {
			return err
		}
	}
	if !d.NeedsRestart() || !h.MayRun(ctx) {
		return h.apply(ctx, d)
	}
	h.say("Stopping k3s.")
	if err := h.do(ctx, "stop "+k3sUnit); err != nil {
		return err
	}
	if err = h.reinspect(); err == nil {
		agreed := d.LostToken
		if d, err = h.diagnose(ctx); err == nil && d.LostToken && !agreed { // k3s may have written in the meantime
			err = explainWrongToken("", repairCommand)
		}
	}
	if err == nil {
		err = h.apply(ctx, d)
	}
	if err = errors.Join(err, h.start(context.WithoutCancel(ctx))); err == nil {
		_, err = h.awaitAPI(ctx)
	}
	return err
}

// agreeToNewToken refuses while another server runs: that one has the token, perhaps after a
// rotation, and would fail at its next start.
func (h *Host) agreeToNewToken(ctx context.Context) error {
	c, err := k3sdata.Read(ctx, h.Datastore)
	if err != nil {
		return err
	}
	live, err := h.liveAPIServers(ctx, c)
	if err != nil {
		return err
	}
	if len(live) > 0 {
		return refuse("k3s on %s has the right token, in server/token. Copy that file, and run: sudo %s --token-file FILE",
			live[0], repairCommand)
	}
	if h.say("Warning: %s", lostTokenWarning); h.Yes {
		return nil
	}
	return h.Confirm(ctx, "use the current token")
}

// RepairAfterRestore repairs a stopped k3s that uses this node, as far as that needs no decision.
func (h *Host) RepairAfterRestore(ctx context.Context) error {
	unlock, err := h.lock()
	if err != nil {
		return err
	}
	defer unlock()
	d, err := h.diagnose(ctx)
	if err != nil || len(d.Problems()) == 0 {
		return err
	}
	h.listProblems(d)
	if d.LostToken || len(d.OwnKeysOn) > 0 || d.NeedsRestart() && h.MayRun(ctx) {
		return errors.New("k3s on this server needs a repair: run sudo " + repairCommand)
	}
	return h.apply(ctx, d)
}

// MayRun is false without systemd: the operator then stops and starts k3s.
func (h *Host) MayRun(ctx context.Context) bool {
	running, err := h.k3sRuns(ctx)
	return running && err == nil
}

func (h *Host) listProblems(d *k3sdata.Diagnosis) {
	h.say("k3s on this server doesn't match the datastore:")
	for _, p := range d.Problems() {
		h.say("  %s", p)
	}
}

// apply performs the repair. After an interruption, a new diagnosis finds what is left.
func (h *Host) apply(ctx context.Context, d *k3sdata.Diagnosis) error {
	dir, err := newBackupDir(h.K3s, "repair")
	if err != nil {
		return err
	}
	if err := d.Repair(ctx, h.Datastore, filepath.Join(dir, removedDir)); err != nil {
		return err
	}
	if d.WrongTokens {
		if err := h.setTokens(ctx, d, dir); err != nil {
			return fmt.Errorf("set k3s's token and agent-token to those of the restored cluster: %w", err)
		}
	}
	h.say("Repaired. What was replaced is in %s.", dir)
	return nil
}

func (h *Host) setTokens(ctx context.Context, d *k3sdata.Diagnosis, backup string) error {
	e, err := h.editsForKineshim()
	if err != nil {
		return err
	}
	// k3s overwrites its token file, which may be the only copy of the token that it has now.
	if err := copyInto(backup, append(e.paths(), h.K3s.DropIn, filepath.Join(h.K3s.ServerDir, "token"))); err != nil {
		return err
	}
	if err := h.shareTokens(d.Tokens); err != nil {
		return err
	}

	k3ssetup.WarnOfNodeIP(h.Config, h.K3s, h.warn)
	if err := h.pointAtKineshim(e, d.Tokens); err != nil || len(e) == 0 || h.requireUnit(ctx) != nil {
		return err
	}
	return h.do(ctx, "daemon-reload")
}
