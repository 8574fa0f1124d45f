package fence

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/cli/textinput"
	"kineshim/internal/config"
)

// The limits for an agent's output in an error.
const maxMessageLines, maxMessageBytes = 3, 500

var (
	optionForm = regexp.MustCompile(`^([\w-]+)=(.*)$`)
	// wordForm matches what URL encoding and the quoting of shells and Python leave unchanged.
	wordForm = regexp.MustCompile(`[a-zA-Z0-9]*`)
	// publicOption matches options that are known not to be secret. All others might be, because
	// agents print the whole line of a misspelled one.
	publicOption = regexp.MustCompile(`^((ip|ipaddr|ipport|plug|port|username|login|type|privlvl|vmtype|pve_node|` +
		`systems_uri)=.*|(lanplus|cipher|ssl\w*|\w+_(timeout|wait|auto))=\d+)$`)
)

// options are the lines of an options file.
type options struct {
	lines []string
	// secrets has the longest word of each value that might be secret.
	secrets []string
}

// readOptions reads an options file; path may be "". Errors don't quote the file.
func readOptions(path string) (options, error) {
	var o options
	if path == "" {
		return o, nil
	}
	text, err := config.Read(path)
	if err != nil {
		return o, err
	}
	if text, err = textinput.Text(text); err != nil {
		return o, fmt.Errorf("%s: %w", path, err)
	}
	// Python also ends a line at a single carriage return.
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), "\n") {
		if err := o.add(strings.TrimSpace(line)); err != nil {
			return o, fmt.Errorf("%s, line %d: %w", path, i+1, err)
		}
	}
	return o, nil
}

func (o *options) add(line string) error {
	if line == "" || line[0] == '#' {
		return nil
	}
	f := optionForm.FindStringSubmatch(line)
	if f == nil {
		return errors.New("expected NAME=VALUE, without spaces around the =")
	}
	switch name := strings.ToLower(f[1]); {
	case name == "action":
		return fmt.Errorf("remove %s: kineshim sets it", name)
	case strings.HasPrefix(name, "verbose"):
		return fmt.Errorf("remove %s: it can write passwords to the log", name)
	}
	o.lines = append(o.lines, line)
	if f[2] != "" && !publicOption.MatchString(line) {
		byLength := func(a, b string) int { return cmp.Compare(len(a), len(b)) }
		o.secrets = append(o.secrets, slices.MaxFunc(wordForm.FindAllString(f[2], -1), byLength))
	}
	return nil
}

// input returns the agent's standard input. The action is first, because an agent that gets its
// options without one reboots the server.
func (o options) input(action string) string {
	return strings.Join(append([]string{"action=" + action}, o.lines...), "\n") + "\n"
}

// summarize returns the last lines of an agent's output, without those that may contain a secret.
func (o options) summarize(output []string) string {
	output = slices.Clone(output[max(0, len(output)-maxMessageLines):])
	for i, line := range output {
		if slices.ContainsFunc(o.secrets, func(s string) bool { return strings.Contains(line, s) }) {
			output[i] = "(a line that may contain a password)"
		}
	}
	text := strings.Join(output, "; ")
	return termsafe.Line(strings.ToValidUTF8(text[:min(len(text), maxMessageBytes)], "?"))
}
