package config

import (
	"errors"
	"strings"
	"testing"
)

func TestParse_AcceptsCommonEncodings(t *testing.T) {
	want, err := load1(t, good)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"byte-order mark":          "\ufeff" + good,
		"CRLF":                     strings.ReplaceAll(good, "\n", "\r\n"),
		"trailing blanks":          strings.ReplaceAll(good, "\n", "  \t\n"),
		"lines with only a tab":    strings.ReplaceAll(good, "\n", "\n\t\n"),
		"blanks in an address":     strings.ReplaceAll(good, "192.0.2.10:2384", `"192.0.2.10 :2384 "`),
		"an empty second document": good + "---\n",
		"quotes that are meant":    good + "postgres: {settings: {application_name: '“a\u00a0b”'}}\n",
	} {
		if got, err := load1(t, text); err != nil || got.DataDir != want.DataDir || got.Self() != want.Self() {
			t.Errorf("%s: %+v, %v", name, got.Members, err)
		}
	}
}

func TestParse_SyntaxErrorsNameLineAndRemedy(t *testing.T) {
	const head = "node: a\ndata_dir: /x\n"
	for text, says := range map[string]string{
		"```yaml\n" + head + "```\n":                  "line 1: invalid YAML",
		head + "timing:\n\theartbeat_timeout: 1s\n":   "line 4: invalid YAML",
		head + "\tmax_wait: 1s\n":                     "lines 2 to 3: invalid YAML: found a tab",
		head + "max_wait: 1s\x01\n":                   "line 3: invalid YAML: control characters",
		head + "log:\n  level: info\n format: json\n": "line 5: invalid YAML",
		"node:\u00a0a\ndata_dir: /x\n":                "line 2: invalid YAML",
		"node: a\ndata_dir: /x\u00a0\n":               "line 2, character 13: a no-break space",
		"node: a\ndata_dir: /x\u200b/y\n":             "line 2, character 13: an invisible character",
		"node: “a”\ndata_dir: /x\n":                   "line 1, character 7: a typographic quote",
		"node: a\ndata_dir:/x\n":                      "lines 2 to 3: invalid YAML: could not find expected ':'",
		"node = a\ndata_dir = /x\n":                   "line 1: node = a: expected nested keys",
		"# f\xfcr uns\n" + head:                       "line 1, character 4: the byte 0xFC is not UTF-8",
		head + "node: b\n":                            `line 3: "node" is already set, in line 1`,
		head + "Node: b\n":                            `line 3: unknown key "Node": is node meant?`,
		head + "clinet_listen: x\n":                   "is client_listen meant?",
		head + "dataDir: x\n":                         "is data_dir meant?",
		head + "heartbeat_timeout: 1s\n":              "heartbeat_timeout belongs under timing",
		head + "timing: {data_dir: /x}\n":             "data_dir is a top-level key",
		head + "vips:\n– address: 192.0.2.1/24\n": "line 4: unknown key \"– address\": " +
			"it has a typographic dash",
		head + "vips:\n  address: 192.0.2.1/24\n":      "expected a list",
		head + "max_wait: 10\n":                        "line 3: max_wait: 10: a unit is missing",
		head + "accept_plain_text: \"false\"\n":        "true and false need no quotes",
		head + "accept_plain_text: flase\n":            "expected true or false",
		head + "limits: {max_connections: 10k}\n":      "must be a whole number",
		head + "limits: {max_connections: \"9000\"}\n": "numbers need no quotes",
		head + "http_listen: '*:8008'\n":               `omit the * to listen on all addresses: ":8008"`,
		head + "http_listen: ::1:8008\n":               `an IPv6 address needs brackets: "[::1]:8008"`,

		head + "http_listen: *:8008\n":     "line 3: invalid YAML",
		head + "http_listen: [::1]:8008\n": `begins with a symbol, as in "[::1]:8008"`,

		head + "postgres: {settings: {search_path: [a, b]}}\n": "write it without the brackets",
		head + "alarms: {webhooks: [{chat: !r:x.org}]}\n": "line 3, character 28: " +
			"a value that begins with ! needs quotes",
		head + "alarms:\n  webhooks:\n    - chat: !r:x.org\n": "line 5, character 13: " +
			"a value that begins with ! needs quotes",
		head + "log: {level: @x}\n":                       "line 3: invalid YAML",
		head + "control_socket: \"/y\nlog: {level: info}": "lines 3 to 4: invalid YAML",
		head + "   http_listen: 192.0.2.1:1\n":            "line 3: invalid YAML",
		head + "vips: - address: 192.0.2.1/24\n":          "line 3: invalid YAML",
		"  node: a\ndata_dir: /x\n":                       "line 2: invalid YAML",
		head + "log: &l {<<: *l}\n":                       "line 3: invalid YAML",
		head + "---\n" + head:                             "line 4: a second configuration begins here",
	} {
		if _, err := load1(t, text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q:\n%v\nwant %q", text, err, says)
		}
	}
}

// 0c863f4 ran with such files, so a service must start with them.
func TestParse_MisreadFileIsUsable(t *testing.T) {
	for _, text := range []string{
		good + "---\nengine: kine\n", good + "postgres: {settings: {application_name: a\u00a0b}}\n",
	} {
		n, err := load1(t, text)
		if !errors.As(err, new(Misread)) || n.Name != "a" || n.Engine != EngineNative || n.ControlSocket == "" {
			t.Errorf("%q: %+v, %v", text, n, err)
		}
		_, err = load1(t, "engine: etcd\n"+text)
		if err == nil || errors.As(err, new(Misread)) || !strings.Contains(err.Error(), "engine:") {
			t.Errorf("with another mistake: %v", err)
		}
	}
}
