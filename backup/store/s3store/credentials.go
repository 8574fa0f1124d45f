package s3store

import (
	"encoding/json"
	"errors"
	"regexp"
	"strings"

	"kineshim/internal/cli/textinput"
)

// keys are static credentials. The session token is optional.
type keys struct{ access, secret, token string }

// notInAccessKey has the characters that belong to the syntax of a file. Base64's padding is allowed at the end.
const notInAccessKey = "= \t,;\"'`{}[]<>"

var errNoKeys = errors.New("the credentials file must have the access key on its first line and the secret key on " +
	"its second, or AWS_ACCESS_KEY_ID=... and AWS_SECRET_ACCESS_KEY=..., or be an AWS file with a [default] profile")

// parseKeys reads an AWS credentials file, an environment file, a console's JSON, two lines, or ACCESS:SECRET.
// Errors quote nothing from the file.
func parseKeys(file []byte) (keys, error) {
	text := textinput.Lenient(file)
	var k keys
	var object map[string]any
	if json.Unmarshal(text, &object) == nil {
		k.setFrom(object)
	} else {
		k = parseLines(profileLines(strings.ReplaceAll(string(text), "\r", "\n")))
	}

	// The access key is sent in clear, so a line that wasn't understood must not become one.
	if k.access == "" || k.secret == "" || strings.ContainsAny(strings.TrimRight(k.access, "="), notInAccessKey) {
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

// set stores a value if its name, in any spelling, is that of a key.
func (k *keys) set(name, value string) {
	name = strings.NewReplacer("_", "", "-", "", " ", "", "\t", "").Replace(strings.ToLower(name))
	switch strings.TrimPrefix(name, "aws") {
	case "accesskeyid", "accesskey", "secretid":
		k.access = value
	case "secretaccesskey", "secretkey":
		k.secret = value
	case "sessiontoken":
		k.token = value
	}
}

// setFrom reads a JSON object, or the only one in it, as AWS's CLI prints it.
func (k *keys) setFrom(object map[string]any) {
	for name, value := range object {
		if text, ok := value.(string); ok {
			k.set(name, text)
		} else if inner, ok := value.(map[string]any); ok && len(object) == 1 {
			k.setFrom(inner)
		}
	}
}

func parseLines(lines []string) (k keys) {
	if len(lines) == 1 {
		access, secret, _ := strings.Cut(lines[0], ":")
		return unlabeled(strings.TrimSpace(access), strings.TrimSpace(secret))
	}

	for _, line := range lines {
		line = strings.TrimPrefix(line, "export ")
		if i := strings.IndexAny(line, "=:"); i >= 0 {
			k.set(line[:i], unquote(line[i+1:]))
		}
	}
	if k == (keys{}) && len(lines) == 2 {
		return unlabeled(lines[0], lines[1])
	}
	return k
}

// unlabeled removes quotes only if the access key has them. Some services accept any password as the secret key.
func unlabeled(access, secret string) keys {
	if _, quoted := cutQuotes(access); quoted {
		return keys{access: unquote(access), secret: unquote(secret)}
	}
	return keys{access: access, secret: secret}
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

var trailingComment = regexp.MustCompile(`[ \t][#;].*`)

// unquote returns a value without its quotes or a comment after it.
func unquote(value string) string {
	value = strings.TrimSpace(value)
	if inner, quoted := cutQuotes(value); quoted {
		return inner
	}
	return strings.TrimSpace(trailingComment.ReplaceAllString(value, ""))
}

// cutQuotes returns the text in the quotes with which a value begins.
func cutQuotes(value string) (inner string, quoted bool) {
	if !strings.HasPrefix(value, `"`) && !strings.HasPrefix(value, "'") {
		return "", false
	}
	inner, _, quoted = strings.Cut(value[1:], value[:1])
	return inner, quoted
}
