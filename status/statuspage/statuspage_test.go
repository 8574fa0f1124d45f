package statuspage

import (
	"bufio"
	"context"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/record"

	"github.com/google/go-cmp/cmp"
)

func TestHistory_GroupsFailoverPhases(t *testing.T) {
	at := func(ms int64, kind record.Kind, node, why string) record.Event {
		return record.Event{AtUnixMilli: ms, Kind: kind, Node: node, Why: why}
	}
	events := []record.Event{
		at(1000, record.Init, "a", ""), at(1200, record.Timeline, "a", ""), at(5000, record.Pair, "b", ""),
		at(100_000, record.Promote, "b", "the primary is silent"), at(100_045, record.Timeline, "b", ""),
		at(190_000, record.Pair, "a", ""),
		at(200_000, record.Solo, "b", "the standby is being stopped"), at(260_000, record.Pair, "a", ""),
		at(300_000, record.Promote, "b", "restart"),
	}
	want := []Entry{
		{At: 300_000, Title: "b restarted and became the primary again", Why: "restart", Failover: true},
		{At: 260_000, Title: "a was ready to take over again"},
		{At: 200_000, Title: "automatic failover was disarmed", Why: "the standby is being stopped"},
		{At: 100_000, Title: "b took over", Why: "the primary is silent", Failover: true,
			Phases: []string{"its database accepted writes after 0.045 s", "a was ready to take over after 90 s"}},
		{At: 1000, Title: "a created the cluster",
			Phases: []string{"its database accepted writes after 0.2 s", "b was ready to take over after 4 s"}},
	}
	if diff := cmp.Diff(want, changes(events)); diff != "" {
		t.Error(diff)
	}
}

// The page's script iterates over the list, and would fail on null.
func TestHistory_EmptyIsNotNull(t *testing.T) {
	history := new(Cluster).ShowHistory(nil, Past{}, time.Time{})
	if got := string(encode(map[string][]Entry{"c": history})); got != `{"c":[]}` {
		t.Errorf("the page gets %s", got)
	}
}

func TestHistory_EveryEventHasTitle(t *testing.T) {
	for _, kind := range record.Kinds() {
		if title, _ := titleOf(record.Event{Kind: kind, Node: "a"}, "b"); title == "" && kind != record.Timeline {
			t.Errorf("%s has none", kind)
		}
	}
}

func TestPlots_StaySmallAndSurviveRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "plots.json")
	p, err := LoadPlots(path)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(1_800_000_000, 0)
	const month = 31 * 24 * time.Hour / SampleEvery
	for i := range int(month) {
		p.Add(now.Add(time.Duration(i)*SampleEvery), Sample{float64(i % 2 * 10), math.NaN(), float64(i % 7)})
	}
	for name, one := range p.plots {
		if len(one.Points) != maxPoints {
			t.Errorf("%s: %d points", name, len(one.Points))
		}
	}
	if got := p.plots["month"].Points[maxPoints-1]; got != [3]float32{5, -1, 6} {
		t.Errorf("the last two hours: %v, want the average, nothing known, and the highest", got)
	}
	if n := len(p.encode()); n > 40_000 {
		t.Errorf("%d bytes", n)
	}
	if err := p.Save(path); err != nil {
		t.Fatal(err)
	}
	again, err := LoadPlots(path)
	if err != nil {
		t.Fatal(err)
	}
	after := now.Add((month + 3) * SampleEvery) // three samples are missing
	again.Add(after, Sample{1, 1, 1})
	last := again.plots["hour"].Points[maxPoints-5:] // the one that was not complete is lost too
	if last[4][0] != -1 || last[1][0] != -1 || last[0][0] == -1 {
		t.Errorf("after a gap: %v", last)
	}
	for _, back := range []struct {
		by          time.Duration
		hour, month int
	}{{30 * time.Second, maxPoints - 3, maxPoints}, {4 * time.Hour, 0, maxPoints - 2}, {40 * 24 * time.Hour, 0, 0}} {
		after = after.Add(-back.by)
		again.Add(after, Sample{1, 1, 1})
		if hour, month := len(again.plots["hour"].Points), len(again.plots["month"].Points); hour != back.hour ||
			month != back.month {
			t.Errorf("the clock is set back by %v: %d points of the hour and %d of the month remain, want %d and %d",
				back.by, hour, month, back.hour, back.month)
		}
	}
	if err := os.WriteFile(path, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if empty, err := LoadPlots(path); err == nil || len(empty.plots["hour"].Points) != 0 {
		t.Errorf("a damaged file: %v", err)
	}
}

func TestReadPassword_Encodings(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	for content, ok := range map[string]bool{"correct horse": true, "\xef\xbb\xbfcorrect horse\r\n": true,
		"\xff\xfec\x00o\x00r\x00r\x00e\x00c\x00t\x00 \x00h\x00o\x00r\x00s\x00e\x00\r\x00\n\x00": true,
		"short\n": false, "": false, "correct horse\nanother\n": false} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		password, err := ReadPassword(path)
		if ok != (err == nil) || ok && password != "correct horse" {
			t.Errorf("%q: %v", content, err)
		}
	}
}

func TestStream_SendsOnlyChanges(t *testing.T) {
	var epoch atomic.Int64
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	p := Page{Live: func(string) (View, map[string][]Entry) { return View{Node: string(rune('a' + epoch.Load()))}, nil }}
	s := httptest.NewServer(p.Handler(ctx))
	defer s.Close()
	r, err := http.Get(s.URL + "/status/events")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	var events []string
	lines := bufio.NewScanner(r.Body)
	for lines.Scan() {
		if event, ok := strings.CutPrefix(lines.Text(), "event: "); ok {
			events = append(events, event)
		}
		switch len(events) {
		case 2:
			epoch.Store(1)
		case 3:
			cancel() // the process stops
		}
	}
	if len(events) != 3 || events[2] != "view" {
		t.Errorf("%v", events)
	}
}

func TestPage_IsSmall(t *testing.T) {
	var total int64
	err := fs.WalkDir(assets, ".", func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			i, infoErr := d.Info()
			total, err = total+i.Size(), infoErr
		}
		return err
	})
	if err != nil || total == 0 || total > 100_000 {
		t.Errorf("%d bytes, %v", total, err)
	}
}

func TestTLS_KeepsSelfSignedCertificate(t *testing.T) {
	dir := t.TempDir()
	first := func() []byte {
		c, err := TLS(config.Page{}, dir, slog.New(slog.NewTextHandler(io.Discard, nil)))
		if err != nil {
			t.Fatal(err)
		}
		now, err := c.GetConfigForClient(nil)
		if err != nil {
			t.Fatal(err)
		}
		return now.Certificates[0].Certificate[0]
	}
	if diff := cmp.Diff(first(), first()); diff != "" {
		t.Error("another certificate after a restart")
	}
	if err := os.Remove(filepath.Join(dir, "page.crt")); err != nil {
		t.Fatal(err)
	}
	first() // an incomplete pair is regenerated
}
