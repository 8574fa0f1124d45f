package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/hostfiles"
	"kineshim/backup/replay"
	"kineshim/backup/scratch"
	"kineshim/internal/bytesize"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/kineshim/snapshot"
)

const (
	applicationsSection = config.ApplicationsSection
	// clockSkew is how far the old servers' clocks may have been ahead.
	clockSkew = time.Minute
	// keyPath stands for the servers' key until that has a file.
	keyPath = "/backup-key"
)

// Source is one moment of a backup, downloaded and verified. Call Close.
type Source struct {
	// Old has the old cluster's values of config.ClusterSections, and File one server's configuration.
	Old  config.Node
	File string
	// Hosts has the old servers' other configuration files.
	Hosts hostfiles.Servers
	// Tokens are k3s's, if the backup has them, and K3s is the cluster in its keys.
	Tokens   *k3sconfig.Tokens
	K3s      k3sdata.Cluster
	Warnings []string

	from      string
	rehearsal bool
	data      *replay.Result
	// keys is data, adapted to new servers.
	keys     snapshot.Content
	dumps    []*dump
	settings map[string]staged
}

// staged are sections that are set together, with their files by path.
type staged struct {
	config.Sections
	files map[string][]byte
}

type dump struct {
	catalog.Entry
	content  scratch.Buffer
	size     int64
	settings []byte
}

func (d *dump) write(w io.Writer) error {
	r, err := d.content.Reader()
	if err == nil {
		_, err = io.Copy(w, r)
	}
	return err
}

// Read downloads a moment from the archive, which is at the destination. progress gets each step.
func Read(ctx context.Context, a *archive.Archive, destination config.Backup, m catalog.Moment,
	progress func(string)) (*Source, error) {
	data, err := replay.Build(ctx, a, replay.Options{Moment: m, Progress: func(done, total int64) {
		progress(fmt.Sprintf("reading the backup: %d%%", 100*done/max(total, 1)))
	}})
	if err != nil {
		return nil, err
	}
	src := &Source{from: destination.To, data: data, Warnings: data.Warnings(), settings: map[string]staged{}}
	if time.Until(data.Header.Taken) > clockSkew {
		src.warn("this machine's clock is behind the backup. Set it before the other machines join: the new revision " +
			"and the times of new backups are derived from it")
	}
	src.readConfig()
	m.History = string(data.Base.History)
	err = errors.Join(src.adaptKeys(ctx), src.continueBackups(a, destination))
	for _, d := range src.Old.Applications.Databases {
		if err == nil {
			progress("reading the database " + d.Name)
			err = src.readDump(ctx, a, d.Name, m)
		}
	}
	if err != nil {
		src.Close()
		return nil, err
	}
	return src, nil
}

// Close discards the data.
func (src *Source) Close() {
	src.data.Close()
	for _, d := range src.dumps {
		d.content.Close()
	}
}

func (src *Source) warn(format string, args ...any) {
	src.Warnings = append(src.Warnings, fmt.Sprintf(format, args...))
}

func (src *Source) readConfig() {
	c := src.data.Config
	if c == nil {
		src.warn("the backup has no configuration, so only the keys are restored. Set the alarms, addresses and "+
			"applications again, and restore each database with shimctl backup restore --database NAME --history %s",
			string(src.data.Base.History))
		return
	}
	src.File, src.Tokens, src.Hosts = c.File, c.K3s, c.Hosts
	src.Warnings = append(src.Warnings, c.Hosts.Warnings()...)
	for _, name := range slices.Sorted(maps.Keys(c.Sections)) {
		parsed, err := config.ParseSections("the backup's "+name, []byte(c.Sections[name]))
		if err != nil {
			src.warn("the section %s is not restored: %v", name, err)
			continue
		}
		src.Old = parsed.Override(src.Old)
		if name == config.AlarmsSection || name == applicationsSection {
			src.settings[name] = staged{parsed, c.Files}
		}
	}
}

// continueBackups combines the old schedule with the destination as it was reached now.
func (src *Source) continueBackups(a *archive.Archive, b config.Backup) error {
	old := src.Old.Backup
	b.Interval, b.VerifyAt, b.DatabasesEvery, b.Keep = old.Interval, old.VerifyAt, old.DatabasesEvery, old.Keep
	sections := config.SectionsOf(config.Node{Backup: b, BackupKeyFile: keyPath})
	x := staged{sections, map[string][]byte{keyPath: a.Key.Encode()}}
	src.settings[config.BackupSection], src.settings[originStep] = x, x
	return x.ReplacePaths(config.BackupSection, func(_, path string) (_ string, err error) {
		x.files[path], err = os.ReadFile(path)
		return path, err
	})
}

// Rehearse leaves out all that would reach beyond the new machines: the backup's destination, the
// alarms and the virtual addresses. Power switches are never restored.
func (src *Source) Rehearse() {
	src.rehearsal = true
	delete(src.settings, config.AlarmsSection)
	delete(src.settings, originStep)
	src.settings[config.BackupSection] = staged{} // the step remains, because it marks the end of the restore
}

// origin returns the entry with which the new cluster records where its data came from.
func (src *Source) origin() catalog.Entry {
	c, h, cause := src.data.Catalog, src.data.Base.History, catalog.Recovery
	if src.data.Header.Revision < c.End(h) {
		cause = catalog.Rollback
	}
	for _, name := range c.OfCluster(h.Cluster()).Databases() {
		newest, err := c.DumpAt(name, catalog.Moment{History: string(h)})
		configured := func(d config.Application) bool { return d.Name == name }
		if err == nil && slices.ContainsFunc(src.Old.Applications.Databases, configured) &&
			!slices.ContainsFunc(src.dumps, func(d *dump) bool { return d.Entry == newest }) {
			cause = catalog.Rollback
		}
	}
	e := c.NewOrigin(cause, h, src.data.Header.Revision)
	e.Time = src.data.DataTime()
	return e
}

// adaptKeys does what shimctl k3s repair would do on each new server.
func (src *Source) adaptKeys(ctx context.Context) error {
	all := src.data.Content
	var passwords []string
	err := all.Rows(ctx, func(row snapshot.Row) error {
		if src.K3s.Add(row.Key, row.Value, row.Mod); k3sdata.IsNodePassword(row.Key) {
			passwords = append(passwords, row.Key)
		}
		return nil
	})
	passwords = slices.DeleteFunc(passwords, func(key string) bool { return !src.K3s.IsServerPassword(key) })
	src.keys = all
	src.keys.Header.Keys -= int64(len(passwords))
	src.keys.Rows = func(ctx context.Context, yield func(snapshot.Row) error) error {
		return all.Rows(ctx, func(row snapshot.Row) error {
			if slices.Contains(passwords, row.Key) {
				return nil
			}
			row.Value = src.K3s.ForNewServers(row.Key, row.Value)
			return yield(row)
		})
	}
	return err
}

// readDump reads a database's newest dump that is intact.
func (src *Source) readDump(ctx context.Context, a *archive.Archive, name string, m catalog.Moment) error {
	for left := src.data.Catalog; ; {
		e, err := left.DumpAt(name, m)
		if err != nil {
			src.warn("the database %s will be empty: %v", name, err)
			return nil
		}
		d := &dump{Entry: e, content: scratch.Buffer{Dir: a.TempDir}}
		if d.settings, err = a.DumpSettings(ctx, left, e); archive.IsLost(err) {
			src.warn("%v; the settings of the database %s are not restored", err, name)
		} else if err != nil {
			return err
		}
		if err = a.Copy(ctx, d, e); err == nil {
			if outcome, _ := left.OutcomeOf(e); outcome.IsProblem() {
				src.warn("the last verification could not fully load the dump of %s: see shimctl backup list", name)
			}
			src.dumps = append(src.dumps, d)
			return nil
		}
		if d.content.Close(); !archive.IsLost(err) {
			return err
		}
		src.warn("%v; trying an older dump of %s", err, name)
		left = left.Where(func(other catalog.Entry) bool { return other != e })
	}
}

func (d *dump) Write(p []byte) (int, error) {
	d.size += int64(len(p))
	return d.content.Write(p)
}

// String describes what was found.
func (src *Source) String() string {
	var b strings.Builder
	h := src.keys.Header
	fmt.Fprintf(&b, "Verified the backup of %s in %s:\n  history   %s, revision %d\n  keys      %d\n",
		catalog.Format(src.data.DataTime()), src.from, src.data.Base.History, h.Revision, h.Keys)
	if provenance := src.data.Catalog.Provenance(src.data.Base.History); provenance != "" {
		fmt.Fprintf(&b, "  origin    %s\n", provenance)
	}
	if err := src.K3s.Unreadable; err != nil {
		fmt.Fprintf(&b, "  k3s       unknown: %v\n", err)
	} else if version := src.K3s.ServerVersion(); version != "" {
		fmt.Fprintf(&b, "  k3s       %s\n", version)
	}
	for _, d := range src.dumps {
		fmt.Fprintf(&b, "  database  %s, from %s (%s)\n", d.Database, catalog.Format(d.Time), bytesize.Format(d.size))
	}
	return b.String()
}
