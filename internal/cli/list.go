package cli

import "github.com/spf13/pflag"

// List returns the value of a repeatable flag, which joins its occurrences with commas.
func List(text *string) pflag.Value { return list{text} }

type list struct{ text *string }

func (l list) String() string { return *l.text }
func (l list) Type() string   { return "string" }

func (l list) Set(value string) error {
	if *l.text != "" && value != "" {
		*l.text += ","
	}
	*l.text += value
	return nil
}
