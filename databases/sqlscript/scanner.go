package sqlscript

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
)

// maxStatement limits the memory for one statement. The rows of COPY have no limit.
const maxStatement = 64 << 20

// maxMessage limits how much of a stray message is quoted, in bytes.
const maxMessage = 120

var (
	errTruncated = errors.New("the dump is incomplete: dump the database again")
	errNotText   = errors.New("this is neither SQL nor an archive from pg_dump: " +
		"decompress it first, or convert UTF-16 with iconv -f UTF-16 -t UTF-8")

	dollarQuote = regexp.MustCompile(`^([\pL_][\pL\d_]*)?\$`)
	// message matches the start of "WARNING:" in any language, "pg_dump:" or "Password:", but no SQL.
	message = regexp.MustCompile(`^[\pL_]+ ?:[^\r\n]*`)
)

// scanner splits a script as psql does. No privilege depends on its being right.
type scanner struct {
	in *bufio.Reader
	// escapes reports whether a backslash escapes in every string, and not only in E''.
	escapes func() bool
	// crlf means that a terminal or Windows has added a carriage return to every line.
	crlf bool
	// line is the current one, and start the one where text begins.
	line, start int
	text        []byte
	// err ends the scan.
	err error
}

func newScanner(script io.Reader, escapes func() bool) *scanner {
	s := &scanner{in: bufio.NewReaderSize(script, 64<<10), escapes: escapes, line: 1}
	s.accept("\ufeff")
	first, _, _ := bytes.Cut(s.peek(s.in.Size()), []byte("\n"))
	s.crlf = bytes.HasSuffix(first, []byte("\r"))
	return s
}

func (s *scanner) peek(n int) []byte {
	b, err := s.in.Peek(n)
	if err != nil && err != io.EOF {
		s.err = err
	}
	return b
}

// take appends the next byte to text, and returns it. After an error, it returns 0.
func (s *scanner) take() (c byte) {
	if s.err == nil {
		c, s.err = s.in.ReadByte()
	}
	switch {
	case s.err != nil:
		return 0
	case c == 0:
		s.err = errNotText
	case len(s.text) > maxStatement:
		s.err = fmt.Errorf("a statement exceeds %d MiB: dump without --inserts", maxStatement>>20)
	case c == '\r' && s.crlf && string(s.peek(1)) == "\n":
		return s.take()
	case c == '\n':
		s.line++
	}
	s.text = append(s.text, c)
	return c
}

// accept takes the token if it comes next.
func (s *scanner) accept(token string) bool {
	if s.err != nil || string(s.peek(len(token))) != token {
		return false
	}
	for range len(token) {
		s.take()
	}
	return true
}

func (s *scanner) takeThrough(end string) {
	for from := len(s.text); s.err == nil && !bytes.HasSuffix(s.text[from:], []byte(end)); {
		s.take()
	}
}

// next returns a statement without its semicolon, a backslash command, or a -- comment. It may be "".
func (s *scanner) next() (string, error) {
	if s.err != nil {
		return "", s.err
	}
	s.text = s.text[:0]
	s.start = s.line
	switch ahead := s.peek(1); {
	case len(bytes.TrimSpace(ahead)) == 0:
		s.take()
	case s.accept("--"), s.accept(`\`):
		s.takeThrough("\n")
	case s.accept("/*"):
		s.blockComment()
		s.text = s.text[:0]
	case message.Match(s.peek(maxMessage)):
		// Skipping it would be unsafe: further messages may be among the rows, where they look like data.
		s.err = fmt.Errorf("line %d, %q, is a message, not SQL. A terminal mixes messages into a dump: "+
			"dump again without -t in docker exec or kubectl exec, and without 2>&1. Or delete all such lines",
			s.line, message.Find(s.peek(maxMessage)))
	default:
		s.statement()
	}
	if s.err != nil && s.err != io.EOF {
		return "", s.err
	}
	return string(bytes.TrimSpace(s.text)), nil
}

func (s *scanner) statement() {
	var parentheses, blocks int
	var previous string
	for s.err == nil {
		switch c := s.take(); {
		case c == ';' && parentheses <= 0 && blocks == 0:
			s.text = s.text[:len(s.text)-1]
			return
		case c == '(':
			parentheses++
		case c == ')':
			parentheses--
		case c == '"':
			s.takeThrough(`"`)
		case c == '\'':
			s.literal(s.escapes())
		case (c == 'E' || c == 'e') && s.accept("'"):
			s.literal(true)
		case c == '-' && s.accept("-"):
			s.takeThrough("\n")
		case c == '/' && s.accept("*"):
			s.blockComment()
		case c == '$':
			if tag := string(dollarQuote.Find(s.peek(256))); tag != "" {
				s.accept(tag)
				s.takeThrough("$" + tag)
			}
		case inWord(c):
			word := s.word()
			if previous == "BEGIN" && word == "ATOMIC" || blocks > 0 && word == "CASE" {
				blocks++
			} else if blocks > 0 && word == "END" {
				blocks--
			}
			previous = word
		}
	}
}

func inWord(c byte) bool {
	return c >= 0x80 || c == '_' || c == '$' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// word takes the rest of a word, and returns the whole in capitals.
func (s *scanner) word() string {
	from := len(s.text) - 1
	for b := s.peek(1); s.err == nil && len(b) == 1 && inWord(b[0]); b = s.peek(1) {
		s.take()
	}
	return strings.ToUpper(string(s.text[from:]))
}

func (s *scanner) literal(escapes bool) {
	for s.err == nil {
		if c := s.take(); c == '\\' && escapes {
			s.take()
		} else if c == '\'' && !s.accept("'") {
			return
		}
	}
}

func (s *scanner) blockComment() {
	for depth := 1; depth > 0 && s.err == nil; {
		if c := s.take(); c == '/' && s.accept("*") {
			depth++
		} else if c == '*' && s.accept("/") {
			depth--
		}
	}
	if s.err == io.EOF {
		s.err = errTruncated
	}
}

// hasManyRows reports whether the rows of a COPY fill the buffer.
func (s *scanner) hasManyRows() bool {
	next := s.peek(s.in.Size())
	return len(next) == s.in.Size() && !bytes.Contains(next, []byte("\n\\."))
}

// copyRows writes the rows that follow a COPY statement. PostgreSQL accepts CRLF in them.
func (s *scanner) copyRows(to io.Writer) error {
	s.takeThrough("\n")
	if s.err != nil && s.err != io.EOF {
		return s.err
	}

	w := bufio.NewWriterSize(to, s.in.Size())
	for lineStart := true; ; {
		part, err := s.in.ReadSlice('\n')
		if err == nil {
			s.line++
		}
		switch {
		case err != nil && err != io.EOF && err != bufio.ErrBufferFull:
			return err
		case lineStart && string(bytes.TrimRight(part, "\r\n")) == `\.`:
			return w.Flush()
		case err == io.EOF:
			return errTruncated
		}
		lineStart = err == nil
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
}
