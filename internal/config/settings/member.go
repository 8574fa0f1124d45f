package settings

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"kineshim/internal/health/healthcode"
)

// message is a request from a data node, or the reply to it. Members of different versions exchange
// it, so fields may only be added.
type message struct {
	// Versions are those of the sender's sections, and Sections those that the receiver lacks.
	Versions map[string]Version `json:"versions,omitempty"`
	Sections map[string]section `json:"sections,omitempty"`
	// Warnings are about the sender's configuration.
	Warnings []string `json:"warnings,omitempty"`
	// Need says what ends the Warnings. 0.7.0 doesn't send it.
	Need healthcode.Need `json:"need,omitempty"`
	// Format says which forms of the settings the sender can read.
	Format int `json:"format,omitempty"`
	// Provided is the result of Member.Provided.
	Provided []string `json:"provided,omitempty"`
	// FileHasAlarms, in a reply, is the result of Member.FileHasAlarms; nil if that is unknown.
	FileHasAlarms *bool `json:"fileHasAlarms,omitempty"`
	// Proposal asks a data node to validate these sections. With Commit, it must be the primary, and
	// store them.
	Proposal map[string]section `json:"proposal,omitempty"`
	Commit   bool               `json:"commit,omitempty"`
	// Error is why the request failed.
	Error string `json:"error,omitempty"`
}

// Member connects a member's store to its daemon.
type Member struct {
	Store *Store
	// Apply puts the store's settings into effect.
	Apply func(context.Context)
	// Warnings returns what is configured on this member but not in effect, and whether a rolling restart
	// would apply all of it. It must not block.
	Warnings func() (_ []string, restartSuffices bool)
	// Provided, if not nil, lists the settings in effect that the other data node needs too. It must not block.
	Provided func() []string
	// FileHasAlarms, if not nil, reports whether the cluster's alarms would override any in the member's file.
	FileHasAlarms func() bool

	// accepting is held from storing another member's sections until they are in effect, so that no reply
	// claims them earlier.
	accepting sync.Mutex
}

func (m *Member) warnings() ([]string, healthcode.Need) {
	all, restartSuffices := m.Warnings()
	switch {
	case len(all) == 0:
		return nil, ""
	case restartSuffices:
		return all, healthcode.NeedsRestart
	}
	return all, healthcode.NeedsOperator
}

func (m *Member) provided() []string {
	if m.Provided == nil {
		return nil
	}
	return m.Provided()
}

func (m *Member) fileHasAlarms() *bool {
	if m.FileHasAlarms == nil {
		return nil
	}
	return new(m.FileHasAlarms())
}

// AnswerAsWitness handles a data node's request on a witness.
func (m *Member) AnswerAsWitness(_ string, request []byte) []byte {
	return m.answer(request, func(ctx context.Context, in message) (map[string]section, error) {
		return nil, m.accept(ctx, onlyAlarms(in.Sections))
	})
}

// answer calls handle, which returns the sections for the caller.
func (m *Member) answer(request []byte, handle func(context.Context, message) (map[string]section, error)) []byte {
	var in, out message
	err := json.Unmarshal(request, &in)
	if err == nil {
		// A change is completed even if the caller has gone. Each part limits its own time.
		out.Sections, err = handle(context.Background(), in)
	}
	if err != nil {
		out.Error = err.Error()
	}
	out.Versions = m.Store.Snapshot().versions()
	out.Warnings, out.Need = m.warnings()
	out.Format = format
	out.Provided = m.provided()
	out.FileHasAlarms = m.fileHasAlarms()
	return out.encode()
}

// accept stores and applies the sections that are newer than this member's.
func (m *Member) accept(ctx context.Context, sections map[string]section) error {
	m.accepting.Lock()
	defer m.accepting.Unlock()
	changed, err := m.Store.merge(sections)
	if changed {
		m.apply(ctx)
	}
	return err
}

func (m *Member) apply(ctx context.Context) {
	m.Apply(ctx)
	m.Store.prune()
}

func (m message) encode() []byte {
	b, err := json.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("encode a settings message: %v", err)) // it has only strings, bytes and integers
	}
	return b
}
