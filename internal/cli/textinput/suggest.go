package textinput

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// Normalize removes differences in spelling style: data-dir, dataDir and Data_Dir are the same.
func Normalize(key string) string {
	return strings.NewReplacer("_", "", "-", "", " ", "", ".", "").Replace(strings.ToLower(key))
}

const (
	// minPrefix is the length at which a prefix identifies a word.
	minPrefix = 3
	// longWord is the length from which two typing errors rarely turn a word into another one.
	longWord = 9
)

// Typos returns the known words of which word is an abbreviation, or else a misspelling. The rule is
// strict, because the input may be a different word altogether: revert doesn't mean report.
func Typos(word string, known []string) []string {
	word = Normalize(word)
	length := utf8.RuneCountInString(word)

	allowed := 1
	if length >= longWord {
		allowed = 2
	}

	var longer, near []string
	for _, k := range known {
		normalized := Normalize(k)
		switch {
		case normalized == word:
			return []string{k}
		case length < minPrefix:
			continue
		case strings.HasPrefix(normalized, word):
			longer = append(longer, k)
		case distance(word, normalized) <= allowed:
			near = append(near, k)
		}
	}

	if len(longer) > 0 {
		return longer
	}
	return near
}

// Suggest returns the closest of Typos; "" if there is none.
func Suggest(word string, known []string) string {
	candidates := Typos(word, known)
	if len(candidates) == 0 {
		return ""
	}
	edits := func(candidate string) int { return distance(Normalize(word), Normalize(candidate)) }
	return slices.MinFunc(candidates, func(a, b string) int { return edits(a) - edits(b) })
}

// distance is the number of edits between a and b: characters inserted, deleted, replaced, or
// swapped with their neighbor.
func distance(a, b string) int {
	x, y := []rune(a), []rune(b)
	rows := make([][]int, len(x)+1)
	for i := range rows {
		rows[i] = make([]int, len(y)+1)
		rows[i][0] = i
	}
	for j := range rows[0] {
		rows[0][j] = j
	}
	for i := 1; i <= len(x); i++ {
		for j := 1; j <= len(y); j++ {
			cost := 1
			if x[i-1] == y[j-1] {
				cost = 0
			}
			rows[i][j] = min(rows[i-1][j]+1, rows[i][j-1]+1, rows[i-1][j-1]+cost)
			if i > 1 && j > 1 && x[i-1] == y[j-2] && x[i-2] == y[j-1] {
				rows[i][j] = min(rows[i][j], rows[i-2][j-2]+1)
			}
		}
	}
	return rows[len(x)][len(y)]
}
