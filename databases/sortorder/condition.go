package sortorder

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"kineshim/internal/damage"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/postgres"
	"kineshim/postgres/collations"
)

// Condition returns the result of the check CollationChanged. It doesn't block.
func (k *Keeper) Condition() health.Condition {
	node, names := k.cfg.Node, k.cfg.Databases()
	k.mu.Lock()
	defer k.mu.Unlock()

	var outdated []observed.Reindexing
	otherwise := health.Pass(healthcode.CollationChanged, node)
	for _, name := range names {
		switch d := k.databases[name]; {
		case d == nil || d.searched == period{}:
			otherwise = health.Unsure(healthcode.CollationChanged, node, nil)
		case len(d.outdated) > 0:
			outdated = append(outdated, d.state(name))
		case d.searchErr != nil:
			why := fmt.Sprintf("search for outdated indexes in database %s: %v", name, d.searchErr)
			otherwise = health.Unsure(healthcode.CollationChanged, node, observed.CheckError{Err: why})
		}
	}

	if len(outdated) == 0 {
		return otherwise
	}
	return health.Fail(healthcode.CollationChanged, node, observed.OutdatedIndexes{Databases: outdated})
}

// failure returns why the outdated indexes are in use; nil if a rebuild is making progress.
func (d *database) failure() error {
	if d.held {
		return nil
	}
	return cmp.Or(d.searchErr, d.rebuildErr)
}

// state describes a database with outdated indexes.
func (d *database) state(name string) observed.Reindexing {
	state := observed.Reindexing{Database: name, Progress: d.progress}
	isStandby := d.searched.epoch == 0
	err := d.failure()

	switch {
	case isStandby && primaryIsRebuilding(d.outdated):
		state.Stage = observed.ReindexOnPrimary
	case isStandby:
		state.Stage = observed.ReindexAfterTakeover
	case err != nil:
		known, _ := errors.AsType[damage.Unverifiable](err)
		state.Stage = observed.ReindexFailed
		state.Err, state.Remedy = err.Error(), known.Remedy
		state.NoSpace = errors.Is(err, postgres.ErrNoRoom)
	case d.held:
		state.Stage = observed.ReindexWhileRefusing
	default:
		state.Stage = observed.ReindexWhileServing
	}
	return state
}

func primaryIsRebuilding(outdated []collations.Mismatch) bool {
	return !slices.ContainsFunc(outdated, func(m collations.Mismatch) bool {
		return m.Recorded != collations.Mixed && m.Recorded != m.Served()
	})
}
