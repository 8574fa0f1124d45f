package textinput

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"
)

// JSON parses a file that a command has written and someone has carried to another machine. Line
// breaks that a terminal or a mail program has inserted into long lines are ignored: JSON has none
// of its own inside strings.
func JSON(b []byte, v any) error {
	text, err := Text(b)
	if err != nil {
		return err
	}
	err = json.Unmarshal(text, v)
	var syntax *json.SyntaxError
	if !errors.As(err, &syntax) {
		return err
	}
	joined := bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r"), nil), []byte("\n"), nil)
	if json.Unmarshal(joined, v) == nil {
		return nil
	}
	const carry = "The file is damaged or incomplete: copy the file itself (scp), not its text"
	at := int(syntax.Offset) - 1
	if at < 0 || at >= len(text) || syntax.Offset == int64(len(text)) {
		return fmt.Errorf("%w. %s", err, carry)
	}
	for at > 0 && !utf8.RuneStart(text[at]) {
		at--
	}
	line, column := Position(text, at)
	r, _ := utf8.DecodeRune(text[at:])
	if what, ok := Lookalike(r); ok {
		return fmt.Errorf("line %d, character %d: %s. %s", line, column, what, carry)
	}
	return fmt.Errorf("line %d, character %d: %w. %s", line, column, err, carry)
}
