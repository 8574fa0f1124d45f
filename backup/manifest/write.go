package manifest

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"kineshim/internal/cli/termsafe"
	"kineshim/k3s/k3sdata"
)

// maxNamed limits the keys that one note names.
const maxNamed = 5

// output is what Write prints.
type output struct {
	documents []string
	// about has the keys to which each note applies.
	about map[string][]string
}

// Write prints the objects to out as YAML documents, in an order in which they can be applied, and
// remarks for the operator to notes. It returns an error if there is nothing to print.
func (s *Selection) Write(out, notes io.Writer) error {
	entries, omitted := slices.Clone(s.entries), maps.Clone(s.omitted)
	if s.namespace != "" {
		entries = withoutManaged(entries, omitted)
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return Compare(a.Object, b.Object) })
	o := output{about: map[string][]string{}}
	for _, e := range entries {
		if err := o.add(e); err != nil {
			return fmt.Errorf("print %q: %w", e.key, err)
		}
	}
	lines := slices.Concat(omittedNote(omitted), o.notes())
	missing := s.missing(len(entries))
	if missing != nil && len(entries) > 0 {
		lines = append(lines, missing.Error())
	}
	for _, line := range lines {
		if _, err := fmt.Fprintf(notes, "note: %s\n", termsafe.Text(termsafe.Line(line))); err != nil {
			return err
		}
	}
	switch {
	case len(entries) == 0:
		return missing
	case len(o.documents) == 0:
		return fmt.Errorf("nothing was printed: %q: %w", entries[0].key, entries[0].err)
	}
	return o.writeDocuments(out)
}

// missing names what has matched nothing; nil if there is no such argument.
func (s *Selection) missing(found int) error {
	var names []string
	if s.namespace != "" && found == 0 {
		names = append(names, fmt.Sprintf("the namespace %q", s.namespace))
	}
	for _, sel := range s.selectors {
		if !sel.matched {
			names = append(names, fmt.Sprintf("%q", sel.arg))
		}
	}
	if names == nil {
		return nil
	}
	return fmt.Errorf("nothing matches %s at that time: check the kind, namespace and name, or choose an earlier time",
		strings.Join(names, ", "))
}

func (o *output) add(e entry) error {
	note := func(text string) { o.about[text] = append(o.about[text], e.key) }
	switch {
	case e.object != nil:
		if e.object.GetDeletionTimestamp() != nil {
			note("it was already being deleted, so an earlier time may show more")
		}
		switch e.ref.builtin() {
		case "persistentvolumeclaims":
			note("a claim comes back empty. To get it back with its files, don't apply this: " +
				"use sudo shimctl backup undelete")
		case "jobs":
			note("a Job runs again when it is applied")
		}
		document, err := toYAML(e.Clean().Object)
		o.documents = append(o.documents, document)
		return err
	case errors.As(e.err, &encryptedError{}), errors.Is(e.err, k3sdata.ErrCompressed) && !e.raw:
		note(fmt.Sprintf("not printed: %v. To read it, restore the whole backup on a trial cluster", e.err))
	case !e.raw:
		note(fmt.Sprintf("not printed: %v. Name the key to get its bytes", e.err))
	case printable(string(e.value)):
		o.documents = append(o.documents, string(e.value))
	default:
		note(fmt.Sprintf("printed as base64, because it isn't text (%v)", e.err))
		o.documents = append(o.documents, base64.StdEncoding.EncodeToString(e.value)+"\n")
	}
	return nil
}

func (o *output) notes() (lines []string) {
	for _, text := range slices.Sorted(maps.Keys(o.about)) {
		keys := o.about[text]
		named := strings.Join(keys[:min(len(keys), maxNamed)], ", ")
		if len(keys) > maxNamed {
			named += fmt.Sprintf(" and %d more", len(keys)-maxNamed)
		}
		lines = append(lines, named+": "+text)
	}
	return lines
}

func omittedNote(omitted map[string]int) []string {
	if len(omitted) == 0 {
		return nil
	}
	var counts []string
	for _, what := range slices.Sorted(maps.Keys(omitted)) {
		counts = append(counts, fmt.Sprintf("%s (%d)", what, omitted[what]))
	}
	return []string{"left out, because the cluster creates them itself: " + strings.Join(counts, ", ")}
}

// writeDocuments adds nothing to a single document, which may be a raw value.
func (o *output) writeDocuments(out io.Writer) error {
	for i, document := range o.documents {
		if i < len(o.documents)-1 {
			document = strings.TrimSuffix(document, "\n") + "\n---\n"
		}
		if _, err := io.WriteString(out, document); err != nil {
			return err
		}
	}
	return nil
}
