// Package yamltext writes YAML in the layout of kineshim's files, and locates the library's errors.
package yamltext

import (
	"bytes"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v4"
)

// Encode returns v with an indentation of two spaces. Long lines aren't wrapped.
func Encode(v any) ([]byte, error) {
	return yaml.Dump(v, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
}

// Locate returns where the library has noticed a syntax error in text, as "line 3" or "lines 3 to 5".
// The mistake itself may be in the line before.
func Locate(text []byte, err error) string {
	syntax, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return "an unknown line"
	}

	first, last := syntax.ContextMark.Line, syntax.Mark.Line
	if syntax.Stage == yaml.ReaderStage { // it counts only bytes
		last = bytes.Count(text[:min(syntax.Mark.Index, len(text))], []byte("\n")) + 1
	}

	// The scanner's context is one token, such as a string that is never closed. The parser's is a whole block.
	if syntax.Stage == yaml.ScannerStage && first > 0 && first < last {
		return fmt.Sprintf("lines %d to %d", first, last)
	}
	return fmt.Sprintf("line %d", last)
}
