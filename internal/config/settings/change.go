package settings

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/record"
)

// MaxSectionBytes limits a section together with its files. A system's whole CA bundle has 250 KB.
const MaxSectionBytes = 512 << 10

// Change is an operator's request.
type Change struct {
	// YAML has the sections to replace, and Files the content of each file that they name, by path.
	YAML  []byte
	Files map[string][]byte
	// Unset are the sections to remove.
	Unset []string
	// Undo reverts the last change that was made on this node instead.
	Undo bool
	// Compute, if set, derives the change from the newest settings, while other changes on this node wait.
	Compute func(Snapshot) (Change, error)
	// Restored means that the sections come from a backup, whose data must not wait for the other server.
	Restored bool
	// Automatic means that no operator has asked for the change. Undo skips it, it never replaces a concurrent
	// one, and the other server gets it before it takes effect.
	Automatic bool

	// conditional makes the change fail if another one to its sections is committed first.
	conditional bool
}

// Change validates a change on both data nodes, has the primary store it, and sends it to the
// members that are reachable. It returns the sections that differed, and the outcome per member.
func (s *Server) Change(ctx context.Context, c Change) (changed, members []string, err error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	others := s.sync(ctx, true) // so that the change is compared with the newest settings
	before := s.Store.Snapshot()
	if c.Compute != nil {
		if c, err = c.Compute(before); err != nil {
			return nil, nil, unchanged(err)
		}
	}
	return s.change(ctx, c, before, others)
}

// change is Change after the exchange with the others. s.changing must be held.
func (s *Server) change(ctx context.Context, c Change, before Snapshot, others []exchanged) (
	changed, members []string, err error,
) {
	proposal, err := s.proposalFor(c, before)
	if err != nil {
		return nil, nil, unchanged(err)
	}
	return s.carryOut(ctx, c, proposal, before, others)
}

// carryOut is change for the proposal that has resulted from c.
func (s *Server) carryOut(
	ctx context.Context, c Change, proposal map[string]section, before Snapshot, others []exchanged,
) (changed, members []string, _ error) {
	if len(proposal) > 0 && !c.Automatic {
		if err := before.prepareUndo(proposal); err != nil {
			return nil, nil, unchanged(err)
		}
	}
	if len(proposal) > 0 {
		if err := s.submit(ctx, proposal, c); err != nil {
			return nil, nil, err
		}
		others = s.sync(ctx, true)
	}
	return slices.Sorted(maps.Keys(proposal)), s.outcome(others), nil
}

func (s *Server) proposalFor(c Change, before Snapshot) (map[string]section, error) {
	if c.Undo {
		return before.proposeUndo()
	}
	return before.propose(c, s.witnessVersion())
}

// IsRestored reports whether a proposed section comes from a backup.
func (s Snapshot) IsRestored(name string) bool { return s.doc.Sections[name].Restored }

func unchanged(err error) error { return fmt.Errorf("nothing was changed: %w", err) }

// witnessVersion returns the version of the witness's alarms, as far as it is known.
func (s *Server) witnessVersion() Version {
	for _, m := range s.Network.OtherVoters() {
		if m.Role != record.Data {
			return s.peer(m).reply.Versions[config.AlarmsSection]
		}
	}
	return Version{}
}

// propose returns the sections that the change would alter, without versions. Alarms also count as
// altered if the witness has newer ones, which only a server that is now lost had stored.
func (s Snapshot) propose(c Change, witness Version) (map[string]section, error) {
	parsed, err := config.ParseSections("the settings", c.YAML)
	if err != nil {
		return nil, err
	}
	all := map[string]section{}
	for _, name := range c.Unset {
		if err := config.CheckClusterSection(name); err != nil {
			return nil, err
		}
		all[name] = section{}
	}
	for _, name := range parsed.Names {
		x, err := s.pack(&parsed, name, c.Files)
		if err != nil {
			return nil, err
		}
		x.Restored = c.Restored
		all[name] = x
	}
	if c.conditional || c.Automatic {
		for name, x := range all {
			x.Replaces = new(s.doc.Sections[name].Version)
			all[name] = x
		}
	}
	maps.DeleteFunc(all, func(name string, x section) bool {
		have := s.doc.Sections[name]
		return x.YAML == have.YAML && !(name == config.AlarmsSection && witness.after(have.Version))
	})
	return all, nil
}

// pack returns a section together with its files.
func (s Snapshot) pack(parsed *config.Sections, name string, files map[string][]byte) (section, error) {
	x, size := section{Files: map[string][]byte{}}, 0
	err := parsed.ReplacePaths(name, func(key, path string) (string, error) {
		content, ok := files[path]
		if !ok {
			return "", fmt.Errorf("the content of %s is missing", path)
		}
		file := nameFor(key, content, x.Files, s.doc.Sections[name].Files)
		x.Files[file] = content
		size += len(content)
		return file, nil
	})
	if x.YAML = parsed.Text(name); err == nil && size+len(x.YAML) > MaxSectionBytes {
		err = fmt.Errorf("%s has %d KiB with its files; the limit is %d KiB", name, (size+len(x.YAML))>>10,
			MaxSectionBytes>>10)
	}
	return x, err
}

// nameFor returns the name under which the content is known, or a new one. It is random, because a
// hash would let readers of a log guess a password.
func nameFor(key string, content []byte, known ...map[string][]byte) string {
	for _, files := range known {
		for name, have := range files {
			if bytes.Equal(have, content) {
				return name
			}
		}
	}
	kind := strings.TrimSuffix(key[strings.LastIndexByte(key, '.')+1:], "_file")
	return kind + "-" + strings.ToLower(rand.Text()[:10]) + ".secret"
}

// submit validates the proposal here and on the other data node, and commits it on the primary.
func (s *Server) submit(ctx context.Context, proposal map[string]section, c Change) error {
	if err := s.check(ctx, proposal); err != nil {
		return unchanged(err)
	}
	_, primary := s.Primary()
	committed, err := s.proposeToOther(ctx, message{Proposal: proposal, Commit: !primary}, primary, c.Restored)
	if committed || err != nil {
		return err
	}
	if err := s.commit(proposal); err != nil {
		return unchanged(err)
	}

	// PostgreSQL replicates a new database at once. If the primary died before its entry had followed, the
	// next one would have a database without an owner, and no operator would know.
	ctx = context.WithoutCancel(ctx)
	if c.Automatic {
		s.sync(ctx, true)
	}
	s.apply(ctx)
	return nil
}

// proposeToOther has the other data node, if there is one, validate a proposal. A primary can do without
// its answer. committed means that the request had Commit, and has succeeded.
func (s *Server) proposeToOther(ctx context.Context, request message, primary, restored bool) (
	committed bool, _ error,
) {
	voters := s.Network.OtherVoters()
	i := slices.IndexFunc(voters, func(m record.Member) bool { return m.Role == record.Data })
	if i < 0 {
		return false, nil
	}
	other := voters[i]
	if last := s.peer(other); last.err != nil && !primary {
		return false, unchanged(fmt.Errorf("%s is not the primary, and can't reach %s: see shimctl status", s.Name,
			other.Name))
	}
	if err := s.checkSupported(request.Proposal, other, restored); err != nil {
		return false, unchanged(err)
	}

	p := s.exchange(ctx, other, request)
	switch {
	case p.reply.Error != "":
		return false, unchanged(errors.New(p.reply.Error))
	case p.err != nil && request.Commit:
		return false, fmt.Errorf("%s didn't confirm the change, but may have stored it: run the command again: %w",
			other.Name, p.err)
	}
	return request.Commit, nil
}

// check validates the proposal for this machine, with its files in a temporary directory.
func (s *Server) check(ctx context.Context, proposal map[string]section) error {
	s.checking.Lock()
	defer s.checking.Unlock()
	proposed := s.Store.Snapshot().with(proposal)
	proposed.dir = filepath.Join(proposed.dir, "proposed")
	defer os.RemoveAll(proposed.dir) // the next check removes what is left
	err := fsutil.MkdirAll(proposed.dir, 0o700)
	if err == nil {
		err = proposed.writeFiles()
	}
	if err != nil {
		return fmt.Errorf("%s can't store the settings: %w", s.Name, err)
	}
	if err := s.Check(ctx, proposed, slices.Sorted(maps.Keys(proposal))); err != nil {
		return fmt.Errorf("the settings are invalid on %s:\n%w", s.Name, err)
	}
	return nil
}

// commit stores the proposal on the primary. The caller then applies it.
func (s *Server) commit(proposal map[string]section) error {
	now, primary := s.Primary()
	if !primary {
		return errors.New("only the primary can change the cluster settings, and there is none: see shimctl status")
	}
	for name, x := range proposal {
		x.Restored = false
		proposal[name] = x
	}
	if err := s.Store.commit(proposal, now); err != nil {
		return fmt.Errorf("%s: %w", s.Name, err)
	}
	return nil
}

// Outcome applies the settings again, and returns the present outcome per member.
func (s *Server) Outcome(ctx context.Context) []string {
	s.Apply(context.WithoutCancel(ctx))
	return s.outcome(s.sync(ctx, true))
}

// outcome says for each member whether it has the settings.
func (s *Server) outcome(others []exchanged) []string {
	orUpToDate := func(problems []string) []string {
		if len(problems) == 0 {
			return []string{"up to date"}
		}
		return problems
	}
	own, _ := s.Warnings()
	all := prefixed(s.Name, orUpToDate(own))
	for _, o := range others {
		m, p := o.member, o.peer
		lines := []string{"unreachable; it gets the settings when it is back"}
		if p.err == nil {
			problems, _ := s.problems(m, p)
			lines = orUpToDate(problems)
		}
		all = append(all, prefixed(m.Name, lines)...)
	}
	return all
}
