package site

import (
	"os"
	"testing"
	"testing/fstest"
	"time"
)

func TestSavedDisks_RestoresOnlyUsableStages(t *testing.T) {
	for _, c := range []struct {
		name, key    string
		age          time.Duration
		failedResave bool
		want         bool
	}{
		{name: "Current", key: "a", age: time.Minute, want: true},
		{name: "OtherKey", key: "b", age: time.Minute},
		{name: "Expired", key: "a", age: maxStageAge},
		{name: "ClockSetBack", key: "a", age: -time.Hour},
		{name: "Incomplete", key: "a", age: time.Minute, failedResave: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			from, to := t.TempDir(), t.TempDir()
			if err := os.CopyFS(from, fstest.MapFS{"node1/disk/file": {Data: []byte("saved")}}); err != nil {
				t.Fatal(err)
			}
			saved := savedDisks{dir: t.TempDir(), key: "a"}
			if err := saved.save("k3s", from, []string{"node1/disk"}); err != nil {
				t.Fatal(err)
			}
			if c.failedResave && saved.save("k3s", from, []string{"node1/disk", "missing"}) == nil {
				t.Fatal("save() of a missing path succeeded")
			}

			saved.key = c.key
			found, err := saved.restore("k3s", to, time.Now().Add(c.age))
			if found != c.want || err != nil {
				t.Fatalf("restore() = %v, %v; want %v", found, err, c.want)
			}

			content, err := os.ReadFile(to + "/node1/disk/file")
			if restored := string(content) == "saved"; restored != c.want {
				t.Errorf("restored = %v (%v); want %v", restored, err, c.want)
			}
			_, err = os.Stat(saved.dir + "/k3s")
			if kept := err == nil; kept != c.want {
				t.Errorf("kept = %v (%v); want %v", kept, err, c.want)
			}
		})
	}
}
