package s3store

import (
	"errors"
	"strings"

	"kineshim/internal/cli/textinput"
)

// keys are static credentials. The session token is optional.
type keys struct{ access, secret, token string }

var errNoKeys = errors.New("the credentials file must have the access key on its first line and the secret key on " +
	"its second, or AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=..., or be an AWS file with a [default] profile")

// parseKeys reads an AWS credentials file, an environment file, two lines, or ACCESS:SECRET. Errors
// quote nothing from the file.
func parseKeys(file []byte) (keys, error) {
	lines := profileLines(string(textinput.Lenient(file)))
	var k keys
	for _, line := range lines {
		name, value, _ := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		switch strings.TrimPrefix(strings.ToLower(strings.TrimSpace(name)), "aws_") {
		case "access_key_id", "access_key":
			k.access = unquote(value)
		case "secret_access_key", "secret_key":
			k.secret = unquote(value)
		case "session_token":
			k.token = unquote(value)
		}
	}
	if k == (keys{}) {
		switch len(lines) {
		case 1:
			k.access, k.secret, _ = strings.Cut(lines[0], ":")
		case 2:
			k.access, k.secret = lines[0], lines[1]
		}
	}
	// The access key is sent in clear, so a line that wasn't understood must not become one.
	if k.access == "" || k.secret == "" || strings.ContainsAny(strings.TrimRight(k.access, "="), "= \t,") {
		return keys{}, errNoKeys
	}
	if strings.ContainsFunc(k.access+k.secret, func(r rune) bool {
		return r < ' ' || textinput.IsInvisible(r) || textinput.IsQuote(r)
	}) {
		return keys{}, errors.New("the credentials file has an invisible character or a typographic quote in a key: " +
			"copy the keys again")
	}
	return k, nil
}

// profileLines returns the lines of the default profile, or of the only one, without comments.
func profileLines(text string) []string {
	profiles, current := map[string][]string{}, "[default]"
	for line := range strings.Lines(text) {
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#' || line[0] == ';':
		case line[0] == '[' && strings.HasSuffix(line, "]"):
			current = line
		default:
			profiles[current] = append(profiles[current], line)
		}
	}
	if len(profiles) == 1 {
		for _, lines := range profiles {
			return lines
		}
	}
	return profiles["[default]"]
}

// unquote returns a value without its quotes or a comment after it.
func unquote(value string) string {
	value = strings.TrimSpace(value)
	if value != "" && (value[0] == '"' || value[0] == '\'') {
		if inner, _, closed := strings.Cut(value[1:], value[:1]); closed {
			return inner
		}
	}
	value, _, _ = strings.Cut(value, " #")
	return strings.TrimSpace(value)
}
