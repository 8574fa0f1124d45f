package replay

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/backuptest"
	"kineshim/backup/catalog"
	"kineshim/backup/changes"
	"kineshim/backup/envelope"
	"kineshim/kineshim/snapshot"
)

var start = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)

const leaseTTL = 600

// timeOf gives each revision its own second.
func timeOf(revision int64) time.Time { return start.Add(time.Duration(revision) * time.Second) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// fixture writes backups of a model.
type fixture struct {
	*testing.T
	*archive.Archive
	store *backuptest.Store
	data  *backuptest.Data
	last  string // the end of the chain
}

func newFixture(t *testing.T) *fixture {
	_, key, err := envelope.Generate()
	if err != nil {
		t.Fatal(err)
	}
	s := new(backuptest.Store)
	return &fixture{T: t, Archive: &archive.Archive{Store: s, Key: key, TempDir: t.TempDir()}, store: s}
}

// begin begins a history with random revisions.
func (f *fixture) begin(r *rand.Rand, first int64, revisions, valueBytes int) {
	f.data, f.last = backuptest.NewData(first, first), ""
	for range revisions {
		var rows []snapshot.Row
		for range 1 + r.IntN(3) {
			row := snapshot.Row{Key: fmt.Sprint("/k\xff", r.IntN(15))}
			if r.IntN(4) > 0 {
				row.Value, row.Lease = make([]byte, r.IntN(valueBytes)), r.Int64N(3)
				for i := range row.Value {
					row.Value[i] = byte(r.Uint32())
				}
			}
			rows = append(rows, row)
		}
		f.data.Commit(rows...)
	}
}

func (f *fixture) put(k catalog.Kind, after, through int64, body []byte) catalog.Entry {
	e := catalog.Entry{
		History: catalog.HistoryOf("aa", f.data.Lineage()), Kind: k, Time: timeOf(through), After: after, Through: through,
	}
	e = must(f.Put(f.Context(), e, f.last, func(w io.Writer) error {
		_, err := w.Write(body)
		return err
	}))
	if k == catalog.Snapshot || k == catalog.Changes {
		f.last = e.Name()
	}
	return e
}

func (f *fixture) snapshot(revision int64) catalog.Entry {
	c, b := f.data.Content(revision, timeOf(revision)), new(bytes.Buffer)
	c.Leases, c.Header.Leases = []snapshot.Lease{fresh(1, leaseTTL), fresh(2, leaseTTL)}, 2
	if err := c.Write(f.Context(), b); err != nil {
		f.Fatal(err)
	}
	return f.put(catalog.Snapshot, 0, revision, b.Bytes())
}

func (f *fixture) encode(after, through int64) (b []byte) {
	for ; after < through; after++ {
		b = changes.Record{Kind: changes.Revision, Revision: after + 1, Time: timeOf(after + 1)}.Append(b)
		must(f.data.Changes(f.Context(), after, after+1, func(r snapshot.Row, deleted bool) {
			rec := changes.Record{Kind: changes.Put, Row: r}
			if deleted {
				rec.Kind = changes.Delete
			}
			b = rec.Append(b)
		}))
	}
	return b
}

func (f *fixture) changes(after, through int64) catalog.Entry {
	return f.put(catalog.Changes, after, through, f.encode(after, through))
}

// random writes a history from revision 1 to end, with overlapping and merged objects.
func (f *fixture) random(r *rand.Rand, end int64, valueBytes int) {
	f.begin(r, 1, int(end-1), valueBytes)
	f.snapshot(1)
	f.put(catalog.Config, 0, 1, []byte("{}"))
	for at := int64(1); at < end; {
		after, through := max(1, at-r.Int64N(2)*r.Int64N(4)), min(end, at+1+r.Int64N(8))
		switch r.IntN(5) {
		case 0:
			f.snapshot(at + r.Int64N(through-at+1))
		case 1: // merged, and one of its parts is left
			middle, previous := at+1, f.last
			f.changes(after, middle)
			f.last = previous
			f.put(catalog.Changes, after, through, append(f.encode(after, middle), f.encode(at, through)...))
			at = through
			continue
		}
		f.changes(after, through)
		at = through
	}
	f.put(catalog.Verified, 1, end, nil)
}

// restore fails the test if it gets other data than the model has at the revision that it claims.
func (f *fixture) restore(o Options) (*Result, error) {
	f.Helper()
	r, err := Build(f.Context(), f.Archive, o)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	got := must(backuptest.Rows(f.Context(), &r.Content))
	want := slices.DeleteFunc(f.data.At(r.Header.Revision), func(r snapshot.Row) bool {
		return o.Wants != nil && !o.Wants(r.Key)
	})
	if len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
		f.Fatalf("%+v: wrong keys at revision %d", o.Moment, r.Header.Revision)
	}
	if err := r.Write(f.Context(), io.Discard); err != nil {
		f.Fatal(err)
	}
	return r, nil
}

func TestBuild_EveryMomentOfRandomHistories(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			const end = 25
			f, r := newFixture(t), rand.New(rand.NewPCG(seed, 0))
			f.random(r, end, 20)
			for revision := int64(1); revision <= end; revision++ {
				for _, o := range []Options{
					{Revision: revision, runBytes: 1 + r.IntN(2000)},
					{Time: timeOf(revision).Add(time.Duration(r.IntN(2)) * 999 * time.Millisecond),
						Wants: func(key string) bool { return !strings.HasSuffix(key, "3") }},
				} {
					got, err := f.restore(o)
					if err != nil {
						t.Fatal(err)
					}
					if got.Header.Revision != revision || !got.Header.Taken.Equal(timeOf(revision)) || got.Config == nil ||
						len(got.Warnings()) > 0 || len(got.Leases) != 2 || got.Leases[0].TTL != leaseTTL {
						t.Fatalf("%+v: got %+v, %v, %v", o.Moment, got.Header, got.Leases, got.Warnings())
					}
				}
			}
		})
	}
}

var advice = regexp.MustCompile(`--revision (\d+)`)

func TestBuild_EachObjectLost(t *testing.T) {
	// With large values, damage is only found after a part of the object has been applied.
	for seed, valueBytes := range []int{20, 30 << 10} {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			const end = 24
			f, r := newFixture(t), rand.New(rand.NewPCG(uint64(seed), 1))
			f.random(r, end, valueBytes)
			for _, e := range must(f.List(t.Context())) {
				intact := f.store.Damage(e.Name(), 0.5+r.Float64()/2)
				for _, missing := range []bool{false, true} {
					if missing {
						f.store.Set(e.Name(), nil)
					}
					f.checkLoss(e, missing, catalog.Moment{}, end)
					f.checkLoss(e, missing, catalog.Moment{Time: timeOf(e.Through)}, e.Through)
					revision := 1 + r.Int64N(end)
					f.checkLoss(e, missing, catalog.Moment{Revision: revision}, revision)
				}
				f.store.Set(e.Name(), intact)
			}
		})
	}
}

func (f *fixture) checkLoss(lost catalog.Entry, missing bool, m catalog.Moment, want int64) {
	r, err := f.restore(Options{Moment: m})
	if err == nil {
		// Without the last changes before a snapshot, it looks as if they had expired.
		if r.Header.Revision != want && !(missing && r.Incomplete && r.Header.Revision < want) {
			f.Fatalf("without %s, %+v silently gives revision %d", lost.Name(), m, r.Header.Revision)
		}
		return
	}
	// Only its successor knows the name of a missing object, and that may be a snapshot.
	unnamed := missing &&
		regexp.MustCompile(`after revision \d+ are missing|no backup has revision`).MatchString(err.Error())
	if !unnamed && (!archive.IsLost(err) || !strings.Contains(err.Error(), lost.Name())) {
		f.Fatalf("without %s, %+v: %v", lost.Name(), m, err)
	}
	if found := advice.FindStringSubmatch(err.Error()); found != nil {
		revision := must(strconv.ParseInt(found[1], 10, 64))
		if r, err := f.restore(Options{Revision: revision}); err != nil ||
			r.Header.Revision != revision || revision < lost.After {
			f.Fatalf("without %s, the advice is revision %d: %v", lost.Name(), revision, err)
		}
	} else if lost.Kind != catalog.Snapshot && !unnamed {
		f.Fatalf("without %s, no advice: %v", lost.Name(), err)
	}
}

func TestBuild_OlderHistoryDoesNotReplaceOneWithoutSnapshot(t *testing.T) {
	f, r := newFixture(t), rand.New(rand.NewPCG(1, 2))
	f.random(r, 10, 20)
	f.begin(r, 100, 10, 20)
	base := f.snapshot(102)
	f.put(catalog.Verified, 102, 102, nil)
	f.store.Set(base.Name(), nil)
	for range 2 {
		for _, m := range []catalog.Moment{{}, {Time: timeOf(104)}} {
			if _, err := Build(t.Context(), f.Archive, Options{Moment: m}); !strings.Contains(fmt.Sprint(err), base.Name()) {
				t.Errorf("%+v: %v", m, err)
			}
		}
		f.changes(102, 110)
	}
	if r, err := Build(t.Context(), f.Archive, Options{Time: timeOf(50)}); err != nil ||
		r.Header.Revision != 10 {
		t.Errorf("the older history: %v", err)
	}
}

func TestBuild_WarnsOfMomentsThatAreNotKept(t *testing.T) {
	f, r := newFixture(t), rand.New(rand.NewPCG(1, 3))
	for _, first := range []int64{1, 100} {
		f.begin(r, first, 30, 20)
		f.snapshot(first + 10)
		f.snapshot(first + 20)
	}
	f.changes(120, 130)
	for at, want := range map[int64]bool{15: true, 25: true, 115: true, 125: false, 999: false} {
		got := must(Build(t.Context(), f.Archive, Options{Time: timeOf(at)}))
		if got.Incomplete != want {
			t.Errorf("second %d gives revision %d, with the warnings %q", at, got.Header.Revision, got.Warnings())
		}
	}
}

// merging replaces an object just before it is read.
type merging struct {
	*backuptest.Store
	name  string
	merge func()
}

func (m merging) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if name == m.name {
		m.Set(name, nil)
		m.merge()
	}
	return m.Store.Get(ctx, name)
}

func TestBuild_WhileObjectsAreMerged(t *testing.T) {
	f := newFixture(t)
	f.begin(rand.New(rand.NewPCG(1, 4)), 1, 9, 20)
	f.snapshot(1)
	f.Store = merging{f.store, f.changes(1, 5).Name(), func() { f.changes(1, 10) }}
	if r, err := f.restore(Options{}); err != nil || r.Header.Revision != 10 {
		t.Error(err)
	}
}

func TestBuild_WrongKey(t *testing.T) {
	f := newFixture(t)
	f.random(rand.New(rand.NewPCG(1, 5)), 10, 20)
	f.Key = newFixture(t).Key
	if _, err := f.restore(Options{}); !errors.Is(err, archive.ErrWrongKey) {
		t.Error(err)
	}
}

// The file must never be regenerated: it stands for backups that exist.
func TestBuild_ReadsFormat1(t *testing.T) {
	text, s := must(os.ReadFile("testdata/format1.txt")), new(backuptest.Store)
	for _, part := range strings.Split(string(text), "\n-- ")[1:] {
		name, content, _ := strings.Cut(part, " --\n")
		s.Set(name, must(base64.StdEncoding.DecodeString(content)))
	}
	a := &archive.Archive{Store: s, Key: must(envelope.ParseKey(text))}
	r := must(Build(t.Context(), a, Options{}))
	defer r.Close()
	want := []snapshot.Row{
		{Key: "changed", Value: []byte("new"), Create: 2, Mod: 3, Version: 2, Lease: 7},
		{Key: "kept", Value: []byte("old"), Create: 2, Mod: 2, Version: 1, Lease: 1},
	}
	if got := must(backuptest.Rows(t.Context(), &r.Content)); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
	if r.Header.Revision != 4 || !r.Header.Taken.Equal(timeOf(4)) || len(r.Leases) != 3 || r.Leases[2] != fresh(7, 30) ||
		r.Config.K3s.Server != "token" || r.Config.K3sVersion != "v1.35.0+k3s1" || string(r.Config.Files["/f"]) != "x" ||
		len(r.Catalog) != len(must(s.List(t.Context()))) {
		t.Errorf("got %+v, %+v, %+v", r.Header, r.Leases, r.Config)
	}
}
