package textinput

import (
	"slices"
	"strings"
)

var (
	offWords = []string{"false", "off", "no", "n", "0", "never", "none", "disable", "disabled"}
	onWords  = []string{"true", "on", "yes", "y", "1", "always", "enable", "enabled"}
)

// IsOff reports whether the text is a usual word for switching something off, in any letter case.
func IsOff(text string) bool { return isOneOf(text, offWords) }

// IsOn is IsOff for switching something on.
func IsOn(text string) bool { return isOneOf(text, onWords) }

func isOneOf(text string, words []string) bool {
	return slices.Contains(words, strings.ToLower(strings.TrimSpace(Plain(text))))
}
