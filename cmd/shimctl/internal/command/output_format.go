package command

import "fmt"

// Format is the value of the flag -o.
type Format string

// The formats.
const (
	Table Format = "table"
	JSON  Format = "json"
)

// String, Set and Type implement pflag.Value.
func (f *Format) String() string { return string(*f) }

func (f *Format) Set(s string) error {
	switch v := Format(s); v {
	case Table, JSON:
		*f = v
		return nil
	}
	return fmt.Errorf("unknown format %q: table or json", s)
}

func (f *Format) Type() string { return "table|json" }
