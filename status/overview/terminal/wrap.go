package terminal

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// Remedies are prose, so commands are recognized by their programs. A command
// extends to the end of its clause. A false match only makes a line longer.
const (
	program = `(?:sudo|shimctl|systemctl|journalctl|kubectl|etcdctl|echo|chown|chmod|apt|apt-get|dnf|ip|` +
		`(?:kineshim|raftwitness|k3s) (?:init|join|token|operator|reload|status|notify-test|kubectl|certificate)|` +
		`[a-z][\w-]* --?\w\S*\w|[a-z]+ -\w)`
	argument = `(?:'[^']*'|"[^"]*"|\$\([^)]*\)|[^ (])(?:'[^']*'|"[^"]*"|[^ ])*?`
)

var (
	commandStart = regexp.MustCompile(`^\(?` + program + `(?: |$|[.,;:)])`)
	nextArgument = regexp.MustCompile(`^ *` + argument + `(?: |$)`)
	// nextWord keeps the headlines' keywords together, and a code with its subject.
	nextWord = regexp.MustCompile(`^\(?(?:failover is armed|[A-Z]+(?: [A-Z]{2,})+|\w+_\w+ \()?[^ ]* ?`)
)

// unbreakable returns the first word or command of the text, with the space that follows it.
func unbreakable(text string) string {
	if !commandStart.MatchString(text) {
		return nextWord.FindString(text)
	}
	command := nextWord.FindString(text)
	for !endsClause(command) {
		next := nextArgument.FindString(text[len(command):])
		if next == "" {
			break
		}
		command += next
	}
	return command
}

// endsClause reports whether the text ends with punctuation. A parenthesis may belong to a command.
func endsClause(text string) bool {
	text = strings.TrimSuffix(text, " ")
	return strings.ContainsAny(text[len(text)-1:], ".,;:") || strings.HasSuffix(text, ")") && !strings.Contains(text, "$(")
}

// wrap breaks text into lines of at most width characters. A longer word or command gets a line of its
// own, which the terminal wraps without adding a line feed to what is copied.
func wrap(text string, width int) (lines []string) {
	line := ""
	for text != "" {
		next := unbreakable(text)
		text = text[len(next):]
		if line != "" && utf8.RuneCountInString(strings.TrimRight(line+next, " ")) > width {
			lines = append(lines, strings.TrimRight(line, " "))
			line = ""
		}
		line += next
	}
	return append(lines, line)
}
