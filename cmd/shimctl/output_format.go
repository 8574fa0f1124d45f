package main

import "fmt"

// outputFormat is the value of the flag -o.
type outputFormat string

// String, Set and Type implement pflag.Value.
func (f *outputFormat) String() string { return string(*f) }

func (f *outputFormat) Set(s string) error {
	switch v := outputFormat(s); v {
	case asTable, asJSON:
		*f = v
		return nil
	}
	return fmt.Errorf("unknown format %q: table or json", s)
}

func (f *outputFormat) Type() string { return "table|json" }

const (
	asTable outputFormat = "table"
	asJSON  outputFormat = "json"
)
