package surface

import (
	"encoding"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kineshim/status/monitor"
)

// CommandLine returns the commands of kineshim or raftwitness, and the flags of all of them.
func CommandLine(root *cobra.Command) (items []string) {
	var flags pflag.FlagSet
	flags.AddFlagSet(root.LocalFlags())
	for _, c := range root.Commands() {
		items = append(items, "command "+c.Name())
		flags.AddFlagSet(c.LocalFlags())
	}

	flags.VisitAll(func(f *pflag.Flag) {
		items = append(items, "flag --"+f.Name+": "+WithDefault(f.Value.Type(), f.DefValue))
	})
	return items
}

// WithDefault returns a flag's type with its default, if it has one.
func WithDefault(kind, def string) string {
	if def == "" {
		return kind
	}
	return kind + " = " + def
}

// Exit returns the exit code in a situation.
func Exit(when string, code int) []string {
	return []string{fmt.Sprintf("exit code, %s: %d", when, code)}
}

// Metrics returns Prometheus metrics' names, types and labels.
func Metrics(all []monitor.Metric) (items []string) {
	for _, m := range all {
		items = append(items, strings.TrimSpace(fmt.Sprintf("metric %s: %s %s", m.Name, m.Type, strings.Join(m.Labels, " "))))
	}
	return items
}

// pageForm finds a page in docs/reference/metrics.md.
var pageForm = regexp.MustCompile("`(/[a-z-]*)`")

// Pages returns those that docs/reference/metrics.md names and the handler serves. The calling
// test must be two directories below the root.
func Pages(t *testing.T, port string, h http.Handler) (items []string) {
	t.Helper()
	docs, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, found := range pageForm.FindAllStringSubmatch(string(docs), -1) {
		for _, method := range []string{"GET", "HEAD", "OPTIONS", "POST"} {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(method, found[1], nil))
			if w.Code != http.StatusNotFound && w.Code != http.StatusMethodNotAllowed {
				items = append(items, fmt.Sprintf("%s %s %s", port, method, found[1]))
			}
		}
	}
	return items
}

// Document returns the fields of a JSON text.
func Document(t *testing.T, name, text string) []string {
	t.Helper()
	var v any
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%s: %v in %q", name, err, text)
	}
	return fieldsOf(name+" ", v)
}

func fieldsOf(path string, v any) (items []string) {
	switch v := v.(type) {
	case map[string]any:
		for key, value := range v {
			items = append(items, fieldsOf(join(path, key), value)...)
		}
		return items
	case []any:
		for _, value := range v {
			items = append(items, fieldsOf(path+"[]", value)...)
		}
		return items
	case string:
		return []string{path + ": string"}
	case float64:
		return []string{path + ": number"}
	}
	return []string{fmt.Sprintf("%s: %T", path, v)}
}

// JSON returns the fields of JSON documents that are generated from a T, or read into one.
func JSON[T any](name string) []string { return fields(name+" ", "json", reflect.TypeFor[T]()) }

// YAML returns the keys of YAML texts that are read into a T.
func YAML[T any](name string) []string { return fields(name+" ", "yaml", reflect.TypeFor[T]()) }

func fields(path, tag string, t reflect.Type) (items []string) {
	switch {
	case t == reflect.TypeFor[json.RawMessage]():
		return []string{path + ": JSON"}
	case t == reflect.TypeFor[time.Duration]() && tag == "yaml":
		return []string{path + ": duration"}
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()), t == reflect.TypeFor[[]byte]():
		return []string{path + ": string"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return fields(path, tag, t.Elem())
	case reflect.Slice:
		return fields(path+"[]", tag, t.Elem())
	case reflect.Map:
		return fields(join(path, "*"), tag, t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if f.Type != reflect.PointerTo(t) { // otherwise it would recurse forever
				items = append(items, field(path, tag, f)...)
			}
		}
		return items
	case reflect.Bool, reflect.String:
		return []string{path + ": " + t.Kind().String()}
	}
	return []string{path + ": number"}
}

func field(path, tag string, f reflect.StructField) []string {
	name, options, _ := strings.Cut(f.Tag.Get(tag), ",")
	switch {
	case name == "-" || !f.IsExported() && !f.Anonymous:
		return nil
	case name == "" && f.Anonymous:
		return fields(path, tag, f.Type)
	case name == "":
		name = f.Name
	}
	if strings.Contains(options, "string") {
		return []string{join(path, name) + ": string"}
	}
	return fields(join(path, name), tag, f.Type)
}

// join adds a key to a path; the path of a document itself ends in a space.
func join(path, key string) string {
	if strings.HasSuffix(path, " ") {
		return path + key
	}
	return path + "." + key
}
