package volumes

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/testkit/testenv"
)

// directory is what really is at a claim's path.
type directory struct {
	id    int
	files int64
	eras  map[string]int // by UID: the step at which it became that claim's
}

type machine struct {
	down       bool
	skew       time.Duration
	dir, aside *directory // aside is on an unmounted disk
	local      Catalog
}

type datastore struct {
	claim   Claim
	deleted bool
	server  int
	catalog Catalog
	absent  map[string]int
}

// history has one claim name, two servers, and the truth about each backup.
type history struct {
	*testing.T
	*rand.Rand
	datastore
	saved            []datastore
	machines         [2]*machine
	step             int
	maxSkewDays      int
	now              time.Time
	own, ancestors   []Backup
	best             map[string]Backup // by UID: the last one of the latest era
	bestEra, lastEra map[string]int
	seen             map[string]int
}

var testKeep = config.Keep{Hours: 2, Days: 2, Weeks: 1}

func (h *history) known(m *machine, backups []Backup) Catalog {
	c := maps.Clone(h.catalog)
	for _, e := range m.local {
		c.Add(e)
	}
	for _, b := range backups {
		c.Add(b.Entry())
	}
	return c
}

func (h *history) source() Source {
	return Source{Server: fmt.Sprint(h.server), Directory: fmt.Sprint(h.machines[h.server].dir.id)}
}

func (h *history) beginEra(d *directory) {
	if d.eras == nil {
		d.eras = map[string]int{}
	}
	d.eras[h.claim.UID] = h.step
	h.lastEra[h.claim.UID] = h.step
}

func (h *history) backUp() {
	m, uid := h.machines[h.server], h.claim.UID
	if m.down || h.deleted {
		return
	}
	d := m.dir
	b, err := h.known(m, h.own)[uid].Admit(Backup{
		ID: fmt.Sprint(h.step), Claim: h.claim, Source: h.source(), Time: h.now.Add(m.skew), Files: d.files,
	})
	if err != nil {
		h.seen["refused"]++
		if d.eras[uid] > 0 && d.eras[uid] == h.lastEra[uid] && d.files > 0 {
			h.Fatalf("step %d: the real directory was refused: %v", h.step, err)
		}
		return
	}
	h.seen["admitted"]++
	if h.bestEra[uid] == 0 && d.eras[uid] == 0 {
		h.beginEra(d) // before the first backup, any directory with files will do
	}
	if d.eras[uid] < h.bestEra[uid] || d.files == 0 && d.eras[uid] == h.bestEra[uid] && h.best[uid].Files > 0 {
		h.Fatalf("step %d: %+v superseded a backup of era %d", h.step, d, h.bestEra[uid])
	}
	h.best[uid] = b
	h.bestEra[uid] = d.eras[uid]
	h.own = append(h.own, b)
	if h.IntN(10) > 0 { // or the process dies here
		m.local.Add(b.Entry())
		h.catalog.Add(b.Entry())
	}
}

// adopt is a restore or a release. The first backup follows within a minute.
func (h *history) adopt(server int, files int64) {
	m := h.machines[server]
	if m.down || h.deleted {
		return
	}
	h.server = server
	m.dir = &directory{id: h.step, files: files}
	h.beginEra(m.dir)
	known := h.known(m, slices.Concat(h.own, h.ancestors))[h.claim.UID]
	e := Entry{Claim: h.claim, Source: h.source(), Last: known.Last}
	e.Source.Generation = known.NextGeneration(h.now.Add(m.skew))
	m.local.Add(e)
	h.catalog.Add(e)
	// DESIGN.md has the limit: a restore that nobody else has heard of is ordered by the clocks.
	if h.maxSkewDays > 0 || known.Last == nil {
		h.backUp()
	}
}

func (h *history) night() {
	r := Retention{Keep: testKeep, AbsentNights: h.absent}
	if !h.deleted {
		r.Claims = []Claim{h.claim}
	}
	h.absent = r.CountNight(h.known(h.machines[0], h.own))
	r.AbsentNights = h.absent
	for _, b := range r.Expired(h.own) {
		h.seen["expired"]++
		h.own = slices.DeleteFunc(h.own, func(o Backup) bool { return o == b })
		if b != h.best[b.UID] {
			continue
		}
		if !h.deleted || h.absent[b.UID] <= 7 {
			h.Fatalf("step %d: the last backup expired: %+v", h.step, b)
		}
		h.seen["forgotten"]++
		delete(h.best, b.UID)
		h.saved = nil // those moments have expired too
	}
	if again := r.Expired(h.own); len(again) > 0 {
		h.Fatalf("step %d: pruning again expires %+v", h.step, again)
	}
}

func (h *history) createClaim(server int) {
	h.claim = Claim{"shop", "data", fmt.Sprint(h.step)}
	h.deleted = false
	h.server = server
	h.machines[server].dir = &directory{id: h.step}
}

func (h *history) replace(server int) {
	h.machines[server] = &machine{local: Catalog{}, dir: &directory{id: h.step}}
}

func (h *history) act() {
	server := h.IntN(2)
	m := h.machines[server]
	switch h.IntN(40) {
	case 0, 1:
		m.down = h.IntN(3) == 0
	case 2:
		h.replace(server)
	case 3:
		h.createClaim(server)
	case 4:
		h.deleted = h.deleted || h.IntN(3) == 0
	case 5:
		m.dir.files = 0
	case 6: // unmount, or mount again
		m.dir, m.aside = cmp.Or(m.aside, &directory{id: h.step}), m.dir
	case 7, 8, 9:
		h.adopt(server, h.Int64N(3))
	case 10:
		d := h.datastore
		d.catalog = maps.Clone(d.catalog)
		h.saved = append(h.saved, d)
	case 11:
		if len(h.saved) > 0 {
			h.datastore = h.saved[h.IntN(len(h.saved))]
			h.catalog = maps.Clone(h.catalog)
		}
	case 12:
		if h.IntN(4) == 0 { // a recovery, whose catalog knows the backups
			h.catalog = h.known(m, h.own)
			h.ancestors = append(h.ancestors, h.own...)
			h.own, h.saved, h.absent = nil, nil, nil
			h.replace(0)
			h.replace(1)
		}
	case 13:
		m.skew = time.Duration((h.IntN(3)-1)*h.IntN(h.maxSkewDays+1)) * day
	case 14, 15, 16, 17:
		h.night()
	case 18, 19, 20, 21, 22:
		m.dir.files++
	default:
		h.backUp()
	}
}

func TestRules_KeepTheRealBackupInRandomHistories(t *testing.T) {
	seen := map[string]int{}
	seeds := uint64(200)
	if testenv.IsLong() {
		seeds = 3000
	}
	for seed := range seeds {
		passed := t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &history{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1.8e9, 0), seen: seen,
				best: map[string]Backup{}, bestEra: map[string]int{}, lastEra: map[string]int{}}
			h.catalog = Catalog{}
			h.maxSkewDays = int(seed%2) * 20000
			h.replace(0)
			h.replace(1)
			h.createClaim(0)
			for h.step = 1; h.step < 300; h.step++ {
				h.now = h.now.Add(time.Duration(1+h.IntN(600)) * time.Minute)
				h.act()
				best, exists := h.best[h.claim.UID]
				for _, b := range slices.Concat(h.own, h.ancestors) {
					if exists && b.UID == best.UID && Compare(b, best) > 0 {
						t.Fatalf("step %d: %+v would be restored instead of %+v", h.step, b, best)
					}
				}
			}
		})
		if !passed {
			return
		}
	}
	if min(seen["admitted"], seen["refused"], seen["expired"], seen["forgotten"]) == 0 {
		t.Errorf("an outcome never occurred: %v", seen)
	}
}

func TestRetention_KeepsHoursDaysWeeksAndWhatWasReplaced(t *testing.T) {
	claim := Claim{"shop", "data", "1"}
	monday := time.Date(2027, 1, 4, 0, 30, 0, 0, time.UTC)
	var all []Backup
	for hour := range int64(21 * 24) {
		all = append(all, Backup{Claim: claim, Sequence: hour, Time: monday.Add(time.Duration(hour) * time.Hour),
			Generation: 1 + hour/150})
	}
	expired := Retention{Keep: config.Keep{Hours: 2, Days: 3, Weeks: 2}, Claims: []Claim{claim}}.Expired(all)
	var kept []int64
	for _, b := range all {
		if !slices.Contains(expired, b) {
			kept = append(kept, b.Sequence)
		}
	}
	if want := []int64{299, 14*24 - 1, 449, 19*24 - 1, 20*24 - 1, 501, 502, 503}; !slices.Equal(kept, want) {
		t.Errorf("kept the hours %v, want %v", kept, want)
	}
}
