package bugreport

import (
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	omitted = "[omitted]"
	// Shorter secrets can't be told from other text.
	minSecretBytes = 4
)

var (
	// sensitive matches what is left out even if the secret isn't known, or has since been changed. The
	// first group stays.
	sensitive = []*regexp.Regexp{
		regexp.MustCompile(`(kj1\.|AGE-SECRET-KEY-|\bK10|SCRAM-SHA-256\$|\beyJ|Bearer )[\w.:$+/=-]{16,}`),
		regexp.MustCompile(`(?s)(-----BEGIN [A-Z ]*PRIVATE KEY-----).*?(?:-----END|$)`),
		regexp.MustCompile(`(://[^\s/:@"]*:)[^\s"]*@`),
		regexp.MustCompile(`(://[^\s?"]*\?)[^\s"]+`),
		// The output of an operator's script or alarm service, in both formats of the log.
		regexp.MustCompile(`( output=|"output":).*`),
		// That of a power switch's agent, which is also in the status.
		regexp.MustCompile(`(\(exit code \d+\): ).*`),
		// PostgreSQL's messages, where an error of ours quotes them, may contain statements and rows.
		regexp.MustCompile(`(\b(?:ERROR|DETAIL|CONTEXT|STATEMENT|QUERY): |Command was: |\[\d+\] \S+@\S+ ).*`),
	}
	// token matches the random part of a URL or a header.
	token      = regexp.MustCompile(`[\w-]{12,}`)
	assignment = regexp.MustCompile(`^[^=:]*[=:]\s*`)
	jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
)

// redactor removes secrets from text. kineshim doesn't log any, but it quotes other programs and servers.
type redactor struct{ known *strings.Replacer }

// newRedactor takes the contents of secret files, and confidential values. Those also contain harmless
// words, such as a server's name, so whatever is in the public text stays.
func newRedactor(secrets []string, public string) *redactor {
	var forms []string
	for line := range strings.Lines(strings.Join(secrets, "\n")) {
		line = strings.TrimSpace(line)
		value := strings.Trim(assignment.ReplaceAllString(line, ""), `"',`)
		for _, s := range append(token.FindAllString(line, -1), line, value) {
			quoted := strconv.Quote(s)
			forms = append(forms, s, quoted[1:len(quoted)-1], url.QueryEscape(s))
		}
	}
	slices.SortFunc(forms, func(a, b string) int { return len(b) - len(a) }) // the first match wins
	var pairs []string
	for _, form := range forms {
		if len(form) >= minSecretBytes && !strings.Contains(public, form) {
			pairs = append(pairs, form, omitted)
		}
	}
	return &redactor{strings.NewReplacer(pairs...)}
}

// file redacts a file's content. JSON stays valid.
func (r *redactor) file(content string) string {
	if !json.Valid([]byte(content)) {
		return r.text(content)
	}
	return jsonString.ReplaceAllStringFunc(content, func(literal string) string {
		var s string
		_ = json.Unmarshal([]byte(literal), &s) // it is valid
		redacted, _ := json.Marshal(r.text(s))  // any string can be encoded
		return string(redacted)
	})
}

func (r *redactor) text(s string) string {
	for _, pattern := range sensitive {
		s = pattern.ReplaceAllString(s, "${1}"+omitted)
	}
	return r.known.Replace(s)
}
