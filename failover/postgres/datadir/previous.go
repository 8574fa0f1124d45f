package datadir

import (
	"os"

	"kineshim/failover/postgres/statedir"
)

// DiscardPrevious removes the data directory that Clone has replaced and kept, if there is one.
func (b *Builder) DiscardPrevious() error {
	return os.RemoveAll(b.cfg.DataDir + statedir.PreviousSuffix)
}
