package appdump

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"regexp"

	"kineshim/postgres"
)

// headerBytes include the database's entry, which is the fourth in a dump's table of contents.
const headerBytes = 4 << 10

var (
	createDatabase = regexp.MustCompile(`CREATE DATABASE \S+ WITH TEMPLATE = template0 [^;]*;`)
	localeOption   = regexp.MustCompile(` (LOCALE|LC_COLLATE|LC_CTYPE) = '([^']*)'`)
)

// localeOf returns the locale of the database in a dump, and a reader of the whole dump. Another locale could
// change query results, or break a unique index on lower().
func localeOf(dump io.Reader) (l postgres.Locale, whole io.Reader, err error) {
	buffered := bufio.NewReaderSize(dump, headerBytes)
	header, err := buffered.Peek(headerBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return l, nil, err
	}
	for _, m := range localeOption.FindAllSubmatch(createDatabase.Find(header), -1) {
		if !bytes.Equal(m[1], []byte("LC_CTYPE")) {
			l.Collate = string(m[2])
		}
		if !bytes.Equal(m[1], []byte("LC_COLLATE")) {
			l.Ctype = string(m[2])
		}
	}
	return l, buffered, nil
}
