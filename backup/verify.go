package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/changes"
	"kineshim/backup/replay"
	"kineshim/internal/bytesize"
	"kineshim/kineshim/snapshot"
)

// errBroken is wrapped by a verification that has found a wrong backup, as opposed to one that
// couldn't be completed.
var errBroken = errors.New("the backup failed its verification")

// verify restores the newest backup aside, and compares it with the live data. If it is right, old
// objects expire. If not, a new full backup replaces it.
func (s *session) verify(ctx context.Context, p progress) error {
	marker, err := s.compare(ctx, p)
	if errors.Is(err, errBroken) {
		s.m.Log.Error("backup verification failed; making a new full backup", "error", err)
		outcome := "A new full backup has replaced it"
		if err := s.backUpAll(ctx, p); err != nil {
			outcome = fmt.Sprintf("A new full backup failed too (%v)", err)
		}
		err = fmt.Errorf("%w. %s: check the destination, then run shimctl backup verify", err, outcome)
		s.setDamage(err.Error())
	}
	if err != nil {
		return err
	}
	s.setDamage("")
	if err := s.putBytes(ctx, marker, nil); err != nil {
		return err
	}
	stored, _ := s.known()
	expired := stored.Expired(s.history, catalog.Policy(s.settings.Keep), time.Now())
	s.m.Log.Info("verified the backup", "revision", marker.Through, "expiredObjects", len(expired))
	p.doing("deleting expired objects")
	s.removeIfAllowed(ctx, expired)
	return nil
}

func (s *session) setDamage(text string) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	s.m.health.damage, s.m.health.damageFound = text, time.Now()
	if text == "" {
		s.m.health.unverified = ""
	}
}

// backUpAll uploads a snapshot, the configuration and all databases, whether or not they are due.
func (s *session) backUpAll(ctx context.Context, p progress) error {
	p.doing("taking a snapshot")
	e, err := s.snapshot(ctx)
	if err != nil {
		return err
	}
	p.done(fmt.Sprintf("Stored a snapshot of revision %d (%s).", e.Through, bytesize.Format(e.Size)))
	return errors.Join(s.storeConfig(ctx, false), s.dumpAll(ctx, e.Through, p))
}

// compare returns the entry that records its success.
func (s *session) compare(ctx context.Context, p progress) (marker catalog.Entry, _ error) {
	p.doing("hashing the live data")
	live, release, err := s.data.Snapshot()
	if err != nil {
		return marker, err
	}
	want, err := digest(ctx, live)
	release()
	revision := live.Header.Revision
	if err == nil {
		err = s.flush(ctx, revision)
	}
	if err != nil {
		return marker, err
	}
	known, chain := s.known()
	if len(chain) == 0 || chain[0].Through > revision {
		return marker, errors.New("a new snapshot was taken during the verification: try again")
	}
	stored, err := s.list(ctx)
	if err != nil {
		return marker, err
	}
	// Older objects would silently take the place of these.
	needed := catalog.Catalog{chain[0], known.In(s.history).Of(catalog.Config).Latest()}
	for _, d := range s.m.Settings().Applications.Databases {
		needed = append(needed, known.Dumps(d.Name).Latest())
	}
	for _, e := range needed {
		if e.Kind != "" && !slices.Contains(stored, e) {
			return marker, broken(fmt.Errorf("%s is missing", e.Name()))
		}
	}
	if err := s.checkEnd(ctx, stored, revision); err != nil {
		return marker, err
	}
	moment := catalog.Moment{History: string(s.history), Revision: revision}
	restored, err := replay.Build(ctx, s.archive, replay.Options{Moment: moment, Progress: percent(p, "restoring aside")})
	if archive.IsUnreadable(err) {
		return marker, broken(err)
	} else if err != nil {
		return marker, err
	}
	defer restored.Close()
	got, err := digest(ctx, &restored.Content)
	switch {
	case err != nil:
		return marker, err
	case got != want:
		return marker, broken(fmt.Errorf("at revision %d, it has %d keys with the hash %.8x, and the live data %d with %.8x",
			revision, restored.Header.Keys, got, live.Header.Keys, want))
	case len(restored.Damage) > 0:
		return marker, broken(errors.Join(restored.Damage...))
	case restored.Config == nil:
		return marker, broken(errors.New("its configuration is missing"))
	}
	if err := s.readDumps(ctx, stored, p); err != nil {
		return marker, err
	}
	p.done(fmt.Sprintf("Verified: at revision %d, the backup and the live data have the same %d keys (SHA-256 %.8x).",
		revision, live.Header.Keys, want))
	return catalog.Entry{Kind: catalog.Verified, Time: time.Now(), After: restored.Base.Through, Through: revision}, nil
}

// checkEnd returns errBroken if a listing has a gap after its newest snapshot, or lacks a revision that
// was stored.
func (s *session) checkEnd(ctx context.Context, listed catalog.Catalog, revision int64) error {
	own := listed.In(s.history)
	end := own.Chain().Last().Through
	err := replay.FindMissing(ctx, s.archive, own, end)
	if err == nil && end < revision {
		err = fmt.Errorf("the objects with the revisions %d to %d are %w", end+1, revision, archive.ErrMissing)
	}
	if archive.IsUnreadable(err) {
		return broken(err)
	}
	return err
}

// readDumps authenticates the newest dump of each database.
func (s *session) readDumps(ctx context.Context, stored catalog.Catalog, p progress) error {
	for _, d := range s.m.Settings().Applications.Databases {
		dumps := stored.Dumps(d.Name)
		if len(dumps) == 0 {
			continue // it is new, or dumping it fails, which is reported
		}
		p.doing("reading the dump of " + d.Name)
		_, err := s.archive.DumpSettings(ctx, stored, dumps.Latest())
		if err == nil {
			err = s.archive.Copy(ctx, io.Discard, dumps.Latest())
		}
		if archive.IsUnreadable(err) {
			return broken(err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// broken leaves out the advice for a restore, which follows the first line.
func broken(why error) error {
	first, _, _ := strings.Cut(why.Error(), "\n")
	return fmt.Errorf("%w: %s", errBroken, first)
}

// digest hashes the keys, with their values, revisions, versions and leases.
func digest(ctx context.Context, c *snapshot.Content) (sum [sha256.Size]byte, _ error) {
	h := sha256.New()
	var encoded []byte
	err := c.Rows(ctx, func(r snapshot.Row) error {
		encoded = changes.Record{Kind: changes.Put, Row: r}.Append(encoded[:0])
		h.Write(encoded)
		return nil
	})
	return [sha256.Size]byte(h.Sum(nil)), err
}
