package health

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"slices"
	"strings"
	"unicode"

	"kineshim/internal/cli/abridge"
)

// These limit what another member can add to a report.
const maxConditions, maxLines, maxLineBytes = 200, 10, 1000

// MaxItems limits a condition's applications, its fields, and each list in a field.
const MaxItems = 100

// Encode returns what a member tells the others: its own observations. What it has from them counts as
// unknown, so that no result can circulate.
func (r Report) Encode(self string) []byte {
	own := make(Report, len(r))
	for i, c := range r {
		c.Applications = c.Applications[:min(len(c.Applications), MaxItems)]
		if own[i] = c; c.Observer != self {
			own[i] = Condition{Code: c.Code, Subject: c.Subject, Status: Unknown, Impact: c.Impact}
		}
	}
	b, _ := json.Marshal(own) // it fails only for a time after the year 9999, and the report is then unknown
	return b
}

// Decode reads another member's report, and sanitizes it.
func Decode(b []byte) (r Report, err error) {
	if err := json.Unmarshal(b, &r); err != nil {
		return nil, err
	}
	return r.Sanitized(), nil
}

// Sanitized returns a report of limited length, whose texts are single lines of limited length.
func (r Report) Sanitized() Report {
	r = slices.Clone(r[:min(len(r), maxConditions)])
	for i, c := range r {
		c.Code, c.Subject, c.Impact = Code(oneLine(string(c.Code))), oneLine(c.Subject), Impact(oneLine(string(c.Impact)))
		c.Summary, c.Effect = oneLine(c.Summary), oneLine(c.Effect)
		c.Details, c.Remedy = shownLines(c.Details), shownLines(c.Remedy)
		c.Fallbacks = oneLineEach(c.Fallbacks, maxLines)
		c.Applications = oneLineEach(c.Applications, MaxItems)
		c.Fields = sanitizedFields(c.Fields)
		r[i] = c
	}
	return r
}

// sanitizedFields applies the same limits to values of any type, including those of a later release.
func sanitizedFields(fields map[string]jsontext.Value) map[string]jsontext.Value {
	if len(fields) == 0 || len(fields) > MaxItems {
		return nil
	}

	clean := map[string]jsontext.Value{}
	for name, value := range fields {
		var out bytes.Buffer
		err := copySanitized(jsontext.NewEncoder(&out), jsontext.NewDecoder(bytes.NewReader(value)))
		if err == nil && name == oneLine(name) {
			clean[name] = bytes.TrimSpace(out.Bytes())
		}
	}
	return clean
}

// copySanitized copies one JSON value.
func copySanitized(to *jsontext.Encoder, from *jsontext.Decoder) error {
	for {
		kind, length := from.StackIndex(from.StackDepth())
		if kind == '[' && length >= MaxItems && from.PeekKind() != ']' {
			if err := from.SkipValue(); err != nil {
				return err
			}
			continue
		}

		token, err := from.ReadToken()
		if err != nil {
			return err
		}
		if token.Kind() == '"' {
			token = jsontext.String(oneLine(token.String()))
		}
		if err := to.WriteToken(token); err != nil || from.StackDepth() == 0 {
			return err
		}
	}
}

// shownLines is oneLineEach for a list that people read.
func shownLines(lines []string) []string { return oneLineEach(abridge.List(lines, maxLines), maxLines) }

func oneLineEach(lines []string, limit int) (clean []string) {
	for _, line := range lines[:min(len(lines), limit)] {
		clean = append(clean, oneLine(line))
	}
	return clean
}

func oneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s[:min(len(s), maxLineBytes)], ""))
}
