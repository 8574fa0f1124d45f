package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"slices"

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/config"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/record"
	"kineshim/raftwitness/deathwatch"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
)

// deathwatchVerb is the argument with which kineshim starts itself as its deathwatch. It isn't for
// operators.
const deathwatchVerb = "deathwatch"

// deathwatchConfig is everything that a node's deathwatch needs. It contains no secrets.
type deathwatchConfig struct {
	// DataDir has the node's certificates.
	DataDir string
	// Identity is the node's, with the configured Raft addresses of the other members.
	Identity member.Identity
	Log      config.Log
}

func newDeathwatchConfig(cfg config.Node, id member.Identity) deathwatchConfig {
	id.Peers = slices.Clone(id.Peers)
	for i, p := range id.Peers {
		id.Peers[i].Raft = cfg.Members[p.Name].Raft
	}
	return deathwatchConfig{cfg.DataDir, id, cfg.Log}
}

// newDeathwatch creates the deathwatch of this process; see package deathwatch.
func newDeathwatch(cfg config.Node, id member.Identity, log *slog.Logger) *deathwatch.Watch {
	return deathwatch.New(deathwatch.Config{Args: []string{deathwatchVerb},
		Orders: newDeathwatchConfig(cfg, id), Log: log})
}

// RunDeathwatch runs the deathwatch and exits, if the process was started as one. Otherwise it
// returns at once.
func RunDeathwatch(args []string) {
	if len(args) != 1 || args[0] != deathwatchVerb {
		return
	}
	if err := deathwatch.Main(departureMessage); err != nil {
		fmt.Fprintf(termsafe.New(os.Stderr), "kineshim deathwatch: %v\n", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// departureMessage notifies the witness first that the node has exited. This cancels the witness's
// promise to the node, without which the other data node can't win an election.
func departureMessage(b json.RawMessage) (deathwatch.Message, error) {
	var o deathwatchConfig
	if err := json.Unmarshal(b, &o); err != nil {
		return deathwatch.Message{}, fmt.Errorf("read the deathwatch config: %w", err)
	}
	// Read the certificates now, in case that fails when they are needed.
	credentials, err := o.Identity.LoadCredentials(o.DataDir)
	if err != nil {
		return deathwatch.Message{}, err
	}
	log := o.Log.Logger(termsafe.New(os.Stderr)).With("deathwatch", o.Identity.Name)
	m := deathwatch.Message{
		Log: log,
		Notify: func(ctx context.Context, whom string, term uint64) error {
			to, ok := o.Identity.PeerByName(whom)
			if !ok {
				return fmt.Errorf("no voter %q", whom)
			}
			use := credentials
			if renewed, err := o.Identity.LoadCredentials(o.DataDir); err == nil {
				use = renewed
			}
			moves, _ := join.LoadMoves(o.DataDir) // the node reports a damaged file
			for _, m := range moves {
				if m.Name == whom && m.From.Raft == to.Raft {
					to.Raft = m.To.Raft
				}
			}
			hosts := hostcache.Open(o.DataDir, log) // only now, because the node kept the file current
			defer hosts.Close()
			return hosts.Try(ctx, to.Raft, func(ctx context.Context, address string) error {
				to := to
				to.Raft = address
				return transport.Depart(ctx, use, o.Identity, to, term)
			})
		},
	}
	for _, p := range o.Identity.Peers {
		switch {
		case p.Role == record.Witness:
			m.First = p.Name
		case p.Name != o.Identity.Name:
			m.Second = p.Name
		}
	}
	return m, nil
}
