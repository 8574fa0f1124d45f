package settings

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"kineshim/internal/cli/abridge"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/record"
	"kineshim/internal/timers"
)

const (
	// checkEvery is how soon a member that was down or replaced gets the settings.
	checkEvery = 2 * time.Second
	// pollEvery is how often a member that has answered is asked again, for its warnings.
	pollEvery = 15 * time.Second
	// maxWarnings and maxWarningBytes limit what another member can add to this node's status.
	maxWarnings, maxWarningBytes = 10, 1000
)

// Network is how a data node reaches the other members.
type Network interface {
	// OtherVoters returns the members besides this one.
	OtherVoters() []record.Member
	// ExchangeSettings sends a request to exactly that member.
	ExchangeSettings(ctx context.Context, to record.Member, request []byte) ([]byte, error)
}

// Server is a data node's side of the cluster settings. It is safe for concurrent use.
type Server struct {
	Member
	// Name is this node's name.
	Name    string
	Network Network
	// Primary reports whether this node serves as the primary, with the generation and the epoch.
	Primary func() (Version, bool)
	// Check returns why the settings, in which these sections have changed, don't suit this machine.
	Check func(ctx context.Context, proposed Snapshot, changed []string) error
	// NewForm, if not nil, returns what the previous release can't read in the applications, or "".
	NewForm func(Snapshot) string

	changing sync.Mutex // held during a Change
	checking sync.Mutex // held while a proposal's files are on the disk

	mu sync.Mutex // guards peers
	// peers are by server ID, so a replacement starts without an entry.
	peers map[string]peer
}

// peer is the outcome of the last exchange with a member.
type peer struct {
	at time.Time
	// sent is what this node said about itself, and reply what the member said.
	sent, reply message
	err         error
	// format is that of its last reply, even if it has been unreachable since.
	format int
}

// Run keeps the members' settings equal until ctx is canceled.
func (s *Server) Run(ctx context.Context) {
	s.Store.prune()
	tick := timers.NewTicker(checkEvery)
	defer tick.Stop()
	for {
		s.sync(ctx, false)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// exchanged is the outcome of an exchange with a member.
type exchanged struct {
	member record.Member
	peer
}

// sync exchanges settings with the members that are due, or with all. Its results are its own, whereas
// a concurrent exchange may leave an older one in s.peers.
func (s *Server) sync(ctx context.Context, all bool) []exchanged {
	voters := s.Network.OtherVoters()
	results := make([]exchanged, len(voters))
	var wg sync.WaitGroup
	for i, m := range voters {
		p := s.peer(m)
		results[i] = exchanged{m, p}
		unreachable := p.err != nil
		if all || unreachable || time.Since(p.at) >= pollEvery || !reflect.DeepEqual(p.sent, s.describe(m)) {
			wg.Go(func() { results[i].peer = s.syncWith(ctx, m) })
		}
	}
	wg.Wait()
	return results
}

func (s *Server) syncWith(ctx context.Context, m record.Member) peer {
	// The first exchange may only reveal what the member lacks.
	p := s.exchange(ctx, m, message{})
	if p.err == nil && p.reply.Error == "" && len(s.sharedWith(m).newerThan(p.reply.Versions)) > 0 {
		p = s.exchange(ctx, m, message{})
	}
	return p
}

// sharedWith returns the settings that the member may have.
func (s *Server) sharedWith(m record.Member) Snapshot {
	if m.Role != record.Data {
		return s.Store.Snapshot().forWitness()
	}
	return s.Store.Snapshot()
}

// describe returns what this node tells the member about itself.
func (s *Server) describe(m record.Member) message {
	if m.Role != record.Data {
		return message{Versions: s.sharedWith(m).versions()}
	}
	warnings, need := s.warnings()
	return message{Versions: s.sharedWith(m).versions(), Warnings: warnings, Need: need, Provided: s.provided()}
}

// exchange sends the request with the sections that the member is known to lack, and accepts newer
// ones from a data node.
func (s *Server) exchange(ctx context.Context, m record.Member, request message) peer {
	p := peer{at: time.Now(), sent: s.describe(m)}
	request.Versions, request.Warnings = p.sent.Versions, p.sent.Warnings
	request.Need = p.sent.Need
	request.Format = format
	request.Provided = p.sent.Provided
	if last := s.peer(m); !last.at.IsZero() && last.err == nil {
		request.Sections = s.sectionsFor(last.reply, s.sharedWith(m))
	}
	b, err := s.Network.ExchangeSettings(ctx, m, request.encode())
	if err == nil {
		err = json.Unmarshal(b, &p.reply)
	}
	if p.err = err; err == nil && m.Role == record.Data {
		if err := s.accept(ctx, p.reply.Sections); err != nil {
			s.Store.log.Debug("can't accept the other server's cluster settings", "error", err) // in the status
		}
	}
	p.reply.Sections = nil
	p.format = p.reply.Format
	if err != nil {
		p.format = s.peer(m).format
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peers == nil {
		s.peers = map[string]peer{}
	}
	s.peers[m.ServerID] = p
	return p
}

func (s *Server) peer(m record.Member) peer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peers[m.ServerID]
}

// Answer handles a request from the other data node, which has that server ID.
func (s *Server) Answer(from string, request []byte) []byte {
	return s.answer(request, func(ctx context.Context, in message) (map[string]section, error) {
		s.mu.Lock()
		if p, ok := s.peers[from]; ok && p.err == nil {
			p.reply = message{
				Versions: in.Versions, Warnings: in.Warnings, Need: in.Need, Format: in.Format, Provided: in.Provided,
			}
			s.peers[from] = p
		}
		s.mu.Unlock()
		err := s.accept(ctx, in.Sections)
		if err == nil && len(in.Proposal) > 0 {
			err = s.check(ctx, in.Proposal)
		}
		if err == nil && in.Commit {
			err = s.commit(in.Proposal)
		}
		if err == nil && in.Commit {
			s.apply(ctx)
		}
		return s.sectionsFor(in, s.Store.Snapshot()), err
	})
}

// Conditions describes the configuration of this node, and of the members that it reaches. It doesn't block.
func (s *Server) Conditions() []health.Condition {
	var lacks []string
	var others []health.Condition
	for _, m := range s.Network.OtherVoters() {
		if p := s.peer(m); !p.at.IsZero() && p.err == nil {
			problems, need := s.problems(m, p)
			others = append(others, condition(m.Name, problems, need))
			if m.Role == record.Data {
				lacks = append(lacks, lacking(s.provided(), p.reply.Provided, m.Name)...)
			}
		}
	}

	own, need := s.warnings()
	if len(lacks) > 0 {
		need = healthcode.NeedsOperator
	}
	return append([]health.Condition{condition(s.Name, append(own, lacks...), need)}, others...)
}

func condition(name string, warnings []string, need healthcode.Need) health.Condition {
	unapplied := observed.UnappliedSettings{Warnings: prefixed(name, warnings)}
	return health.FailIf(len(warnings) > 0, healthcode.SettingsUnapplied, name, unapplied).With(healthcode.Needs, need)
}

// problems returns how a member that has answered differs from this node, then its warnings, and what
// ends them all.
func (s *Server) problems(m record.Member, p peer) (all []string, _ healthcode.Need) {
	ours := s.sharedWith(m)
	if lacks := ours.newerThan(p.reply.Versions); len(lacks) > 0 {
		why := "doesn't have the current cluster settings for " + strings.Join(slices.Sorted(maps.Keys(lacks)), ", ")
		if p.reply.Error != "" {
			why += ": " + p.reply.Error
		}
		all = append(all, why)
	} else if m.Role == record.Data {
		all = lacking(p.reply.Provided, s.provided(), s.Name)
	}
	if form := s.newForm(ours, p.format); form != "" {
		all = append(all, "its version doesn't support "+form+" in applications: upgrade it")
	}
	versions := ours.versions()
	for _, name := range slices.Sorted(maps.Keys(p.reply.Versions)) {
		if p.reply.Versions[name].after(versions[name]) {
			all = append(all, fmt.Sprintf("has newer cluster settings for %s than %s: if this lasts, set them again "+
				"with shimctl config set", name, s.Name))
		}
	}

	if len(all) == 0 {
		return p.reply.Warnings, p.reply.Need
	}
	return append(all, p.reply.Warnings...), healthcode.NeedsOperator
}

// prefixed returns a member's warnings with its name, as single lines of limited length.
func prefixed(name string, warnings []string) (all []string) {
	for _, w := range abridge.List(warnings, maxWarnings) {
		all = append(all, name+": "+termsafe.Line(strings.ToValidUTF8(w[:min(len(w), maxWarningBytes)], "")))
	}
	return all
}
