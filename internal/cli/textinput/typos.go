package textinput

import (
	"strings"
	"unicode/utf8"
)

// longWord is the length from which two typing errors rarely turn a word into another one.
const longWord = 9

// Typos returns the known words of which word is an abbreviation, or else a misspelling. It is stricter
// than Suggest, for input that may be a different word altogether: revert doesn't mean report.
func Typos(word string, known []string) []string {
	word = Normalize(word)
	length := utf8.RuneCountInString(word)
	if length < minPrefix {
		return nil
	}

	allowed := 1
	if length >= longWord {
		allowed = 2
	}

	var same, longer, near []string
	for _, k := range known {
		normalized := Normalize(k)
		switch {
		case normalized == word:
			same = append(same, k)
		case strings.HasPrefix(normalized, word):
			longer = append(longer, k)
		case distance(word, normalized) <= allowed:
			near = append(near, k)
		}
	}

	if len(same) > 0 {
		return same
	}
	if len(longer) > 0 {
		return longer
	}
	return near
}
