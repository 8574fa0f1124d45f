package pgconf

import (
	"strings"
)

// confQuote quotes a value for postgresql.conf.
func confQuote(text string) string {
	return "'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(text) + "'"
}

// ConninfoQuote quotes a value for a libpq connection string. Without quotes it would end at a
// space.
func ConninfoQuote(text string) string {
	return "'" + strings.NewReplacer(`'`, `\'`, `\`, `\\`).Replace(text) + "'"
}
