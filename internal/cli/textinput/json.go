package textinput

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
)

// JSON parses a file that a command has written and someone has carried to another machine.
func JSON(file []byte, v any) error {
	text, err := Text(file)
	if err != nil {
		return err
	}

	err = json.Unmarshal(text, v)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		line := bytes.Count(text[:max(syntax.Offset-1, 0)], []byte("\n")) + 1
		return fmt.Errorf("line %d: %w. The file is damaged or incomplete: copy the file itself (scp), not its text",
			line, err)
	}
	return err
}
