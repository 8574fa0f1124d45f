package k3smove

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
)

const (
	// ReplacePhrase must be typed before existing keys are replaced.
	ReplacePhrase = "replace all keys"
	// replacedFile is the snapshot, in the backup, of the keys that an import has replaced.
	replacedFile = "replaced.snap"
)

// migration is the plan for moving k3s into kineshim.
type migration struct {
	journal
	// source is the argument for the import, and old is the cluster in it.
	source string
	old    *k3sdata.Cluster
	// stopped are the servers that share the old datastore, and don't use kineshim yet.
	stopped []k3sdata.Node
	// replaced is the number of keys in kineshim. discards means that they aren't from a failed
	// attempt.
	replaced int64
	discards bool
	edits    edits
}

// Migrate moves k3s from its own or an external datastore into kineshim. On a second server of the
// same cluster, it only switches the configuration.
func (h *Host) Migrate(ctx context.Context) error {
	last, unlock, err := h.begin(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if finished, err := h.resume(ctx, last, migrateCommand); finished || err != nil {
		return err
	}
	m, err := h.planMigration(ctx, last)
	if m == nil {
		return err
	}
	h.warnOfOptions(ctx)

	phrase := migrateCommand
	if m.discards {
		phrase = ReplacePhrase
	}
	if ok, err := h.agree(ctx, phrase,
		when(m.Imports, "Make this server kineshim's primary, if it isn't."),
		"Stop k3s. The API is unavailable from here on; pods keep running.",
		"Back up "+h.K3s.ServerDir+" and k3s's configuration.",
		when(m.replaced > 0, fmt.Sprintf("Save a snapshot of the %d keys in kineshim, and DELETE them.", m.replaced)),
		when(m.Imports, "Import the data, and compare every key."),
		"Write "+h.K3s.DropIn+", with the cluster's tokens.",
		when(len(m.edits) > 0, "Remove the old datastore and token settings from "+strings.Join(m.edits.paths(), ", ")+"."),
		"Start k3s, and verify it. If any step fails, go back to the old datastore.",
		when(m.Imports && exists(filepath.Join(h.Config.DataDir, k3ssetup.WorkloadsRequestFile)),
			"Enable moving pods. That gives CoreDNS and Traefik two replicas, and restarts them.")); !ok {
		return err
	}
	if m.Imports {
		if err := h.Datastore.BecomePrimary(ctx); err != nil {
			return fmt.Errorf("an import needs this server to be the primary: %w", err)
		}
	}
	err = h.move(ctx, &m.journal, append(m.edits.paths(), h.K3s.DropIn),
		func() error { return h.switchToKineshim(ctx, m) })
	if err == nil {
		h.reportMigrated(&m.journal)
	}
	return err
}

// planMigration returns nil if there is nothing to do.
func (h *Host) planMigration(ctx context.Context, last *journal) (m *migration, err error) {
	m = &migration{Command: migrateCommand, Etcd: h.K3s.EmbeddedEtcd, source: h.K3s.ServerDir}
	switchedAlready := UsesNode(h.K3s, h.Config)
	onSQLite := !m.Etcd && (switchedAlready || h.K3s.Endpoint == "")
	switch hasFile := exists(h.dbPath("state.db")); {
	case switchedAlready && !hasFile:
		h.say("k3s on this server already uses kineshim.")
		return nil, nil
	case onSQLite && !hasFile:
		return nil, refuse("k3s has no datastore in %s, and no datastore-endpoint: run this on the server that has "+
			"the data", h.dbPath(""))
	case onSQLite:
		m.source = h.dbPath("state.db")
	}
	if err := h.checkSupported(); err != nil {
		return nil, err
	}
	if m.edits, err = h.editsForKineshim(); err != nil {
		return nil, err
	}
	if m.old, err = h.preview(ctx, m); err != nil {
		return nil, fmt.Errorf("%w\nnothing has changed", err)
	}
	m.UID = m.old.UID
	current, err := k3sdata.Read(ctx, h.Datastore)
	if err != nil {
		return nil, err
	}
	if switchedAlready && current.UID == m.UID && !h.Replace {
		h.say("k3s on this server already uses kineshim. %s is from before the migration, and can be deleted.", m.source)
		return nil, nil
	}
	live, err := h.liveAPIServers(ctx, current)
	if err != nil {
		return nil, err
	}
	if !onSQLite {
		if m.stopped, _, err = h.otherServers(m.old); err != nil {
			return nil, err
		}
		m.stopped = slices.DeleteFunc(m.stopped, func(n k3sdata.Node) bool {
			return slices.ContainsFunc(n.Addresses, func(a string) bool { return slices.Contains(live, a) })
		})
		m.Others = names(m.stopped)
	}
	switch {
	case len(live) > 0 && (current.UID != m.UID || onSQLite || h.Replace):
		return nil, refuse("k3s on %s uses the data that is in kineshim now. To replace that data with this server's, "+
			"stop k3s there (%s), and add --replace", strings.Join(live, " and "), stopCommand)
	case len(live) > 0:
		h.say("kineshim has this cluster already, and k3s on %s uses it. Nothing will be imported.",
			strings.Join(live, " and "))
		err = h.checkToken(current, false)
	default:
		// With other servers, the keys may be from their migration rather than from this server's attempt.
		retry := last != nil && last.Command == migrateCommand && !last.Finished && !switchedAlready && len(m.Others) == 0
		if err = h.planImport(ctx, m, current, retry); err == nil {
			err = h.checkToken(m.old, true)
		}
	}
	if err != nil {
		return nil, err
	}
	var running Refusal
	if err = h.requireStopped(ctx, m.stopped); h.DryRun && errors.As(err, &running) {
		h.say("Warning: %s", string(running)) // a rehearsal must not need an outage
	} else if err != nil {
		return nil, err
	}
	return m, nil
}

func (h *Host) checkSupported() error {
	if h.Config.Engine == config.EngineKine {
		return refuse("an import needs engine: native in kineshim's configuration, on both servers")
	}
	if err := k3ssetup.Supported(h.Config); err != nil {
		return refuse("%v. To migrate by hand, see docs/start/migrate.md", err)
	}
	for _, flag := range []string{"disable-apiserver", "disable-etcd"} {
		if h.K3s.Enabled(flag) {
			return refuse("k3s has %s, which it doesn't allow with an external datastore: remove that first", flag)
		}
	}
	if err := k3ssetup.RequireNodeIP(h.Config, h.K3s); err != nil {
		return refuse("%v", err)
	}
	return nil
}

// preview reads the old datastore while k3s may be running.
func (h *Host) preview(ctx context.Context, m *migration) (*k3sdata.Cluster, error) {
	c, err := h.Datastore.Preview(ctx, m.source)
	if err != nil && m.Etcd && ctx.Err() == nil { // without a majority it doesn't answer, nor change its file
		h.say("etcd doesn't answer (%v). Reading its file instead.", err)
		c, err = h.Datastore.Preview(ctx, h.dbPath("etcd/member/snap/db"))
	}
	if err == nil && c.Unreadable != nil {
		return nil, refuse("the cluster's servers are unknown: %v", c.Unreadable)
	}
	if err == nil && c.UID == "" {
		err = fmt.Errorf("%s has no readable namespace kube-system, so the result couldn't be verified: "+
			"use shimctl import", m.source)
	}
	return c, err
}

// planImport decides whether the keys in kineshim may be replaced. retry means that this server's
// last attempt has failed, and may have left its copy.
func (h *Host) planImport(ctx context.Context, m *migration, current *k3sdata.Cluster, retry bool) (err error) {
	if m.replaced, _, err = k3sdata.Count(ctx, h.Datastore); err != nil {
		return err
	}
	m.Imports, m.discards = true, m.replaced > 0 && !(retry && current.UID == m.UID)
	switch {
	case !m.discards || h.Replace:
		return nil
	case current.UID == m.UID:
		return refuse("kineshim already has a copy of this cluster. If another server has been migrated, start k3s " +
			"there, and run this again. If the copy is outdated, add --replace")
	}
	return refuse("kineshim already has %d keys, which are not from the cluster in %s. If k3s was started on kineshim "+
		"by mistake, add --replace, which deletes them", m.replaced, m.source)
}

// checkToken makes sure that k3s will be able to start with the cluster's bootstrap data. That
// data can only be discarded if no other server uses it.
func (h *Host) checkToken(c *k3sdata.Cluster, unused bool) error {
	b, err := c.Bootstrap(h.knownTokens()...)
	switch {
	case errors.Is(err, k3sdata.ErrWrongToken) && unused && h.Token == "" && c.HasCAIn(h.K3s.ServerDir):
		h.say("Warning: %s", lostTokenWarning)
	case errors.Is(err, k3sdata.ErrWrongToken):
		return refuse("%v", explainWrongToken(h.Token, "shimctl k3s migrate"))
	case err != nil:
		return err
	case b != nil && b.ServerToken != "":
		return h.checkGivenToken(b.ServerToken, "shimctl k3s migrate")
	}
	return h.K3s.EffectiveTokens().Check()
}

// switchToKineshim is the part of a migration during which k3s is stopped.
func (h *Host) switchToKineshim(ctx context.Context, m *migration) (err error) {
	if m.replaced > 0 {
		if err := h.Datastore.Save(ctx, filepath.Join(m.dir, replacedFile)); err != nil {
			return err
		}
	}
	if m.Imports {
		h.say("Importing %s.", m.source)
		if err := h.Datastore.Import(ctx, m.source); err != nil {
			return err
		}
	}
	if err := h.requireStopped(ctx, m.stopped); err != nil { // the confirmation may have taken a long time
		return err
	}
	d, err := k3sdata.Diagnose(ctx, h.Datastore, h.K3s, h.knownTokens()...)
	if err != nil {
		return err
	}
	h.say("Configuring k3s.")
	if len(d.OwnKeysOn) > 0 {
		h.say("Warning: the key for Secrets was never in the datastore, and this server's is stored now. If %s has "+
			"another server/cred/encryption-config.json, keep a copy before you start k3s there: see docs/set-up/k3s.md.",
			strings.Join(d.OwnKeysOn, " and "))
	}
	if err := d.Repair(ctx, h.Datastore, filepath.Join(m.dir, removedDir)); err != nil {
		return err
	}
	if err := h.pointAtKineshim(m.edits, d.Tokens); err != nil {
		return err
	}
	if _, m.Revision, err = k3sdata.Count(ctx, h.Datastore); err != nil {
		return err
	}
	return h.retireDatastore(&m.journal)
}

// SnapshotsStop is what a former user of embedded etcd needs to know.
const SnapshotsStop = "k3s no longer takes scheduled or S3 snapshots, which only work with embedded etcd"

func (h *Host) reportMigrated(j *journal) {
	h.say("\nk3s on this server now uses kineshim, with the same cluster.")
	if j.Etcd {
		h.say("\nWarning: %s.\nUse shimctl backup setup instead: see docs/set-up/backup.md.", SnapshotsStop)
	}
	h.say("\nNext:")
	if len(j.Others) > 0 {
		h.say("  Keep k3s stopped on %s: it has the old datastore.\n"+
			"  If kineshim runs there, switch it too: sudo shimctl k3s migrate\n"+
			"  Otherwise remove that server: sudo k3s kubectl delete node NAME", strings.Join(j.Others, " and "))
	} else if j.Imports {
		h.say("  If the other server has no k3s, install it there: sudo sh -c 'shimctl k3s install-command | sh'\n" +
			"  If k3s has already run there with kineshim, run there: sudo shimctl k3s repair")
	}
	if url, highlyAvailable := k3ssetup.APIURL(h.Config, h.K3s); highlyAvailable {
		h.say("  Point agents and kubectl at %s (shimctl k3s kubeconfig).", url)
	}
	h.say("  Delete %s when you are sure. It contains every Secret.\n\n"+
		"To go back, keeping all changes: shimctl k3s leave. To go back to that backup: shimctl k3s migrate --undo", j.dir)
}
