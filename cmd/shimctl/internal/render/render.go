// Package render formats the values that several of shimctl's commands print. It does no I/O.
package render

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	protolib "google.golang.org/protobuf/proto"

	"kineshim/internal/timespan"
	"kineshim/proto"
)

// Millis is timespan.Format for a number of milliseconds.
func Millis(ms int64) string { return timespan.Format(time.Duration(ms) * time.Millisecond) }

// Indent indents each line by two spaces.
func Indent(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\n  ") }

// OrDash returns "-" for an empty string.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// JSON returns the message as protojson with every field, in a stable layout. protojson's own
// layout varies on purpose.
func JSON(m protolib.Message) (string, error) {
	if status, ok := m.(*proto.StatusResponse); ok {
		m = status.ForPrinting()
	}

	b, err := protojson.MarshalOptions{EmitUnpopulated: true}.Marshal(m)
	if err != nil {
		return "", fmt.Errorf("encode: %w", err)
	}
	var out bytes.Buffer
	if err := errors.Join(json.Indent(&out, b, "", "  "), out.WriteByte('\n')); err != nil {
		return "", fmt.Errorf("encode: %w", err)
	}
	return out.String(), nil
}
