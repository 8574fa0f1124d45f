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

	"kineshim/proto"
)

// Millis formats a duration in milliseconds, for example "420 ms", "12.3 s", "3 min 5 s", "2 h
// 10 min" or "4 d 3 h".
func Millis(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d ms", ms)
	case d < time.Minute:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < time.Hour:
		return fmt.Sprintf("%d min %d s", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%d h %d min", d/time.Hour, d%time.Hour/time.Minute)
	default:
		return fmt.Sprintf("%d d %d h", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
	}
}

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
