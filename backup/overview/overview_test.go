package overview

import (
	"io"
	"strings"
	"testing"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/backuptest"
	"kineshim/backup/catalog"
	"kineshim/backup/envelope"
)

func TestRead_NamesMissingObjects(t *testing.T) {
	_, key, err := envelope.Generate()
	if err != nil {
		t.Fatal(err)
	}
	s := new(backuptest.Store)
	a, names := &archive.Archive{Store: s, Key: key}, []string{""}
	for i, kind := range []catalog.Kind{catalog.Snapshot, catalog.Changes, catalog.Changes} {
		e := catalog.Entry{
			History: catalog.HistoryOf("aa", 1), Kind: kind, Time: time.Now(), After: int64(i), Through: int64(i + 1),
		}
		if e, err = a.Put(t.Context(), e, names[i], func(io.Writer) error { return nil }); err != nil {
			t.Fatal(err)
		}
		names = append(names, e.Name())
	}
	for _, lost := range names[1:3] {
		intact := s.Set(lost, nil)
		o, err := Read(t.Context(), a, "")
		if err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		if err := o.Write(&text); err != nil || !strings.Contains(text.String(), lost+" is missing") {
			t.Errorf("without %s: %v\n%s", lost, err, &text)
		}
		s.Set(lost, intact)
	}
}

// In another history, the backup's side may be the newer one.
func TestLoss_SaysWhatComesBackWithoutAssumingAnOrder(t *testing.T) {
	one := Group{Count: 1, First: []string{"/key"}}
	for want, loss := range map[string]Loss{
		"COME BACK, because only the backup has them": {Returned: one},
		"values in the backup COME BACK":              {Reverted: one},
		"LOST, because the backup doesn't have them":  {Deleted: one},
		"No key differs": {},
	} {
		if text := loss.String(); !strings.Contains(text, want) || strings.Contains(text, "since") {
			t.Errorf("want %q, and no order in time:\n%s", want, text)
		}
	}
}
