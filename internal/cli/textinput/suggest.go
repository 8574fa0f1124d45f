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

// minPrefix is the length at which a prefix identifies a word.
const minPrefix = 3

// Suggest returns the known word that was probably meant: one or two typing errors away, or with
// key as its prefix. It returns "" if there is none.
func Suggest(key string, known []string) string {
	best, least := "", utf8.RuneCountInString(Normalize(key))/3+1
	for _, k := range known {
		if d := distance(Normalize(key), Normalize(k)); d < least {
			best, least = k, d
		}
	}
	if i := slices.IndexFunc(known,
		func(k string) bool { return strings.HasPrefix(Normalize(k), Normalize(key)) }); best == "" && i >= 0 &&
		len(key) >= minPrefix {
		return known[i]
	}
	return best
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
