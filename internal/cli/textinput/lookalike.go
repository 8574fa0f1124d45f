package textinput

import (
	"fmt"
	"strings"
	"unicode"
)

// kind is a group of characters that look like an ASCII character, or are invisible.
type kind struct {
	name, remedy string
	runes        string
}

// Word processors, web pages and chat programs insert these in place of typed ASCII.
var kinds = []kind{
	{"a no-break space", "type a space", "\u00a0\u2007\u202f"},
	{
		"a non-ASCII space", "type a space", "\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2008\u2009\u200a\u205f\u3000",
	},
	{
		"an invisible character", "delete it",
		"\u00ad\u200b\u200c\u200d\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2060\u2066\u2067\u2068\u2069\ufeff",
	},
	{"a typographic quote", "type \" or '", "‘’‚‛“”„‟«»‹›′″"},
	{"a typographic dash", "type -", "‐‑‒–—―−"},
}

// Lookalike describes a character that looks like an ASCII one, and what to type instead. ok is
// false for all other characters.
func Lookalike(r rune) (text string, ok bool) {
	for _, k := range kinds {
		if strings.ContainsRune(k.runes, r) {
			return fmt.Sprintf("%s (U+%04X): %s", k.name, r, k.remedy), true
		}
	}
	if r > 0xff00 && r < 0xff5f {
		return fmt.Sprintf("the full-width %c (U+%04X): type %c", r, r, r-0xfee0), true
	}
	return "", false
}

// FirstLookalike is Lookalike for the first such character in a text.
func FirstLookalike(text string) (description string, ok bool) {
	for _, r := range text {
		if description, ok = Lookalike(r); ok {
			break
		}
	}
	return description, ok
}

// Plain replaces typographic spaces and dashes with ASCII, and removes invisible characters. It is
// for keywords and numbers. In a path or a secret, such characters may be meant.
func Plain(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case IsDash(r):
			return '-'
		case IsInvisible(r) && unicode.IsSpace(r):
			return ' '
		case IsInvisible(r):
			return -1
		}
		return r
	}, text)
}

// IsInvisible reports a non-ASCII character that can't be seen.
func IsInvisible(r rune) bool {
	return strings.ContainsRune(kinds[0].runes+kinds[1].runes+kinds[2].runes, r)
}

// IsQuote reports a typographic quotation mark.
func IsQuote(r rune) bool { return strings.ContainsRune(kinds[3].runes, r) }

// IsDash reports a typographic dash.
func IsDash(r rune) bool { return strings.ContainsRune(kinds[4].runes, r) }

// CheckFlags detects pasted arguments in which a word processor has turned the hyphens of a --flag
// into a dash.
func CheckFlags(args []string) error {
	for _, a := range args {
		for _, r := range a {
			if IsDash(r) {
				return dashError(a)
			}
			if r != '-' && !IsInvisible(r) {
				break
			}
		}
	}
	return nil
}

func dashError(arg string) error {
	name := strings.TrimLeft(Plain(arg), "-")
	if isFlag := strings.IndexFunc(name, unicode.IsLetter) == 0; !isFlag {
		return fmt.Errorf("%q begins with a typographic dash: type a hyphen, %s", arg, Plain(arg))
	}
	return fmt.Errorf("%q begins with a typographic dash: type two hyphens, --%s", arg, name)
}
