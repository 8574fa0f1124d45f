package service

import (
	"regexp"
	"strings"
)

// plainWord matches what needs no quotes in a shell.
var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./@%+=:,-]+$`)

// ShellQuote quotes a path, or another word of a command that an operator may paste into a shell.
func ShellQuote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
