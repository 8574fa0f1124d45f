package statuscmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe"
	"kineshim/proto"
)

// screen prints successive statuses.
type screen struct {
	out io.Writer
	// redraw means that out is a terminal, on which each status replaces the one before.
	redraw bool
	every  time.Duration
	drawn  bool
}

func (s *screen) show(text string) error {
	now := time.Now().Format(time.TimeOnly)
	var b bytes.Buffer
	out := s.out
	if s.redraw {
		columns, rows := termsafe.Size(out)
		out = termsafe.Raw(out)
		if !s.drawn {
			b.WriteString("\x1b[2J") // clear once
		}
		b.WriteString("\x1b[H") // then overwrite, which doesn't flicker
		frame := fit(fmt.Sprintf("%s, every %v; Ctrl-C to exit\n\n%s", now, s.every, termsafe.Text(text)), columns, rows)
		b.Write(bytes.ReplaceAll([]byte(frame), []byte("\n"), []byte("\x1b[K\n")))
		b.WriteString("\x1b[J")
	} else {
		if s.drawn {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "%s\n%s", now, text)
	}
	s.drawn = true
	_, err := out.Write(b.Bytes())
	return err
}

// showJSON prints one line, so that a reader can separate the documents.
func (s *screen) showJSON(st *proto.StatusResponse) error {
	text, err := render.JSON(st)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := json.Compact(&b, []byte(text)); err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	b.WriteByte('\n')
	_, err = s.out.Write(b.Bytes())
	return err
}

// showError prints that no node is reachable. With JSON, it uses stderr.
func (s *screen) showError(err error, format command.Format, stderr io.Writer) error {
	text := fmt.Sprintf("no node is reachable\n%s\n", render.Indent(err.Error()))
	if format == command.JSON {
		_, err := io.WriteString(stderr, "shimctl: "+text)
		return err
	}
	return s.show(text)
}

// fit drops the last lines if the text, with long lines wrapped, is taller than the terminal.
// Otherwise the first line, which matters most, would scroll away.
func fit(text string, columns, rows int) string {
	if columns == 0 || rows == 0 {
		return text
	}
	const more = "...\n"
	used, short := 0, ""
	for line := range strings.Lines(text) {
		used += max(1, (utf8.RuneCountInString(strings.TrimSuffix(line, "\n"))+columns-1)/columns)
		if used > rows-1 { // the cursor is below the text
			return short + more
		}
		if used < rows-1 {
			short += line
		}
	}
	return text
}
