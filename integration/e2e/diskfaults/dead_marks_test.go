package diskfaults

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// postgres/DAMAGE.md states a limit: if only an application has read a lost page,
// nothing finds the index entries that it has marked as dead. reindexShop is the remedy that it
// gives.
func (r *rig) reindexShop() {
	_, err := execute(r.ctx, r.shopDSN(r.primary()), "REINDEX DATABASE "+shop)
	r.must(err)
}

// reindexIfOnlyTheApplicationSawIt applies that remedy to a generated case that falls under the
// limit.
func (c *trial) reindexIfOnlyTheApplicationSawIt() {
	readWrongPage := c.read && c.mayPassChecksums()
	if readWrongPage && c.passes == soon && c.found == "" {
		c.logf("exception: the fault has passed before a scrub could see it")
		c.reindexShop()
	}
}

func TestRemedy_ZerosSeenOnlyByApplication(t *testing.T) {
	begin(t, true)
	r, a, b := spentRig(t)
	r.settle(a)
	path := filepath.Join(r.pgdata(a), r.settledFile(a, shop, "sold"))
	offset := r.numbers(a, shop, "SELECT min("+pageOfRow+") FROM sold")[0] * pageBytes
	intact, err := os.ReadFile(path)
	r.must(err)

	for _, page := range [][]byte{make([]byte, pageBytes), intact[offset : offset+pageBytes]} {
		r.evictBuffers(a)
		r.must(overwrite(path, offset, page))
		if err := r.askShop(r.ctx, a); !errors.Is(err, errWrong) {
			t.Fatalf("askShop() = %v; want missing rows, during the fault and after it", err)
		}
	}

	r.reindexShop()
	r.must(r.askShop(r.ctx, a))

	r.armed()
	r.must(r.Switchover(r.ctx, b))
	r.newTrial(a).compareShop()
	r.must(r.amcheck(b, shop))
}
