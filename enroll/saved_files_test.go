package enroll

import (
	"encoding/binary"
	"math/rand/v2"
	"strconv"
	"strings"
	"unicode/utf16"
)

// A value in a generated configuration is a scalar, a mapping or a list.
type (
	// literal is a scalar that is written as it is. A string gets random quotes.
	literal string
	mapping []entry
	list    []any

	entry struct {
		key   string
		value any
	}
)

// author writes valid and invalid configurations as people and their editors do.
type author struct {
	*rand.Rand
	step string // one level of indentation
}

func oneOf[T any](a author, choices ...T) T { return choices[a.IntN(len(choices))] }

// decoys look like the keys that matter.
var decoys = []string{"accept_plain_text: true", "trusted_ca_file: /ca", "http://127.0.0.1:2379", "it's {", `say "[`,
	"上 für Ċ", "data_dir: /elsewhere"}

// settings returns a random server's configuration.
func (a author) settings(dataDir string) mapping {
	m := mapping{{"node", "a"}, {"data_dir", dataDir}}
	sometimes := func(oneIn int, key string, values ...any) {
		if a.IntN(oneIn) == 0 {
			m = append(m, entry{key, oneOf(a, values...)})
		}
	}

	server := mapping{{"cert_file", "/c"}, {"key_file", "/k"}}
	with := func(more ...entry) mapping { return append(more, server...) }
	sometimes(3, "accept_plain_text", literal("true"), literal("false"), literal("no"), literal("!!bool true"),
		literal(""), literal("~"), literal("null"))
	sometimes(2, "client_tls", server, with(entry{"trusted_ca_file", ""}), with(entry{"trusted_ca_file", literal("")}),
		with(entry{"trusted_ca_file", "/ca"}), with(entry{"trusted_ca_file", "/ca"}),
		with(entry{"client_cert_auth", literal("true")}, entry{"trusted_ca_file", "/my ca"}))
	sometimes(1, "client_listen", "127.0.0.1:2379", "https://:2379", "http://127.0.0.1:2379", literal(""),
		"https://:2379, http://127.0.0.1:2380", list{"https://:2379", "http://127.0.0.1:2380"},
		list{"127.0.0.1:2379", "https://[::1]:2379"})
	sometimes(4, "applications", mapping{{"listen", list{"127.0.0.1:5432"}}, {"accept_plain_text", literal("true")}})
	sometimes(3, "alarms", mapping{{"command", list{"/bin/sh", oneOf(a, decoys...)}}},
		mapping{{"webhooks", list{mapping{{"url", "http://192.0.2.1/#x"}}}}})
	sometimes(4, "postgres", mapping{{"settings", mapping{{"my.note", oneOf(a, decoys...)}}}})
	if a.IntN(3) == 0 {
		m = append(m, entry{"vips", list{mapping{{"address", "192.0.2.50"}, {"interface", "eth0"}}}})
		sometimes(2, "vip_etcd", mapping{{"port", literal("2381")}},
			mapping{{"port", literal("2381")}, {"accept_plain_text", literal("true")}})
	}

	a.Shuffle(len(m), func(i, j int) { m[i], m[j] = m[j], m[i] })
	return m
}

func (a author) quoted(s string, inFlow bool) string {
	needsQuotes := s == "" || strings.Contains(s, ": ") || inFlow && strings.ContainsAny(s, ",[]{}")
	if !needsQuotes && a.IntN(3) > 0 {
		return s
	}
	return oneOf(a, strconv.Quote(s), "'"+strings.ReplaceAll(s, "'", "''")+"'")
}

func (a author) lineEnd() string {
	return oneOf(a, "\n", "\n", "\n", " \n", "\n\n", " # "+oneOf(a, decoys...)+"\n", "\n#"+oneOf(a, decoys...)+"\n")
}

func (a author) flow(v any) string {
	separator := oneOf(a, ", ", ", ", ",\n", ","+a.lineEnd()+a.step)
	var items []string
	switch v := v.(type) {
	case mapping:
		for _, e := range v {
			items = append(items, a.quoted(e.key, true)+": "+a.flow(e.value))
		}
		return "{" + strings.Join(items, separator) + "}"
	case list:
		for _, item := range v {
			items = append(items, a.flow(item))
		}
		return "[" + strings.Join(items, separator) + "]"
	case string:
		return a.quoted(v, true)
	}
	return string(v.(literal))
}

func (a author) block(m mapping, indent string) (text string) {
	for _, e := range m {
		text += indent + a.quoted(e.key, false) + oneOf(a, ":", ":", " :") + a.nested(e.value, indent)
	}
	return text
}

// nested returns what follows a key or a dash with that indentation.
func (a author) nested(v any, indent string) (text string) {
	inner, inBlock := indent+a.step, a.IntN(3) > 0
	switch v := v.(type) {
	case mapping:
		if inBlock {
			return a.lineEnd() + a.block(v, inner)
		}
	case list:
		if inBlock {
			dash := oneOf(a, indent, inner)
			for _, item := range v {
				text += dash + "-" + a.nested(item, dash)
			}
			return a.lineEnd() + text
		}
	case string:
		if v != "" && a.IntN(8) == 0 {
			return oneOf(a, " |-\n", " >-\n") + inner + v + "\n"
		}
		return oneOf(a, " ", " ", "\t", "\n"+inner) + a.quoted(v, false) + a.lineEnd()
	}
	return " " + a.flow(v) + a.lineEnd()
}

// savedFile returns a configuration in a random layout and encoding.
func savedFile(seed uint64, dataDir string) []byte {
	a := author{Rand: rand.New(rand.NewPCG(seed, 0))}
	a.step = oneOf(a, " ", "  ", "    ")
	m := a.settings(dataDir)

	text := a.block(m, oneOf(a, "", "", "", "  "))
	if a.IntN(6) == 0 {
		text = a.flow(m) + "\n"
	}
	text = oneOf(a, "", "", "---\n", "%YAML 1.1\n--- # a server\n", "# accept_plain_text: true\n\t\n") + text
	text += oneOf(a, "", "", "", "...\n", "---\n", "---\naccept_plain_text: true\n")
	text = strings.TrimSuffix(text, oneOf(a, "", "\n"))
	text = oneOf(a, "", "", "\ufeff") + strings.ReplaceAll(text, "\n", oneOf(a, "\n", "\n", "\r\n", "\r"))
	if a.IntN(5) > 0 {
		return []byte(text)
	}

	order := oneOf[binary.AppendByteOrder](a, binary.LittleEndian, binary.BigEndian)
	var encoded []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + strings.TrimPrefix(text, "\ufeff"))) {
		encoded = order.AppendUint16(encoded, unit)
	}
	return encoded
}
