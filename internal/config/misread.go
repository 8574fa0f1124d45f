package config

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"
)

// Misread is the error for a file that is valid, but that is read differently from what it appears
// to say. The configuration is returned with it, with the values that all releases have read.
type Misread struct {
	Path string
	// Findings has one line for each mistake.
	Findings []string
}

func (m Misread) Error() string { return m.Path + ":\n  " + strings.Join(m.Findings, "\n  ") }

var (
	decimalForm = regexp.MustCompile(`^[-+]?(0|[1-9]\d*)$`)
	octalForm   = regexp.MustCompile(`^[-+]?0[\d_]+$`)
	// thousandsForm matches a number whose point could be a thousands separator, and any unit.
	thousandsForm = regexp.MustCompile(`^([1-9]\d{0,2})\.(\d{3})( ?[a-zA-Zµ].*)?$`)
	// settingOctalForm matches an integer, with any unit, that PostgreSQL reads as octal.
	settingOctalForm = regexp.MustCompile(`^0+([1-9]\d*( ?[a-zA-Z]+)?)$`)
	// freeFormSetting matches the PostgreSQL settings in which such numbers are normal: file modes,
	// real numbers, text, and those of extensions, whose types are unknown.
	freeFormSetting = regexp.MustCompile(
		`\.|_(mode|permissions|cost|factor|fraction|multiplier|rate|target|bias|seed|name|prefix)$`)
)

// valueChecker finds values that are decoded without an error, but not as they were meant.
type valueChecker struct {
	findings []string
	// visited counts the nodes, because aliases can repeat them without end.
	visited int
}

// findMisreadValues checks a document before it is decoded into a t. It truncates fractions where t
// has an integer, because releases have started with them, and the library refuses them.
func findMisreadValues(doc *yaml.Node, t reflect.Type) []string {
	var c valueChecker
	for _, top := range doc.Content {
		c.walk("", top, t)
	}
	return c.findings
}

func (c *valueChecker) add(key string, n *yaml.Node, problem string) {
	if problem != "" {
		c.findings = append(c.findings, fmt.Sprintf("line %d: %s: %s", n.Line, key, problem))
	}
}

func (c *valueChecker) walk(key string, n *yaml.Node, t reflect.Type) {
	c.visited++
	if c.visited > 2*maxNodes {
		return
	}

	n = dealias(n)
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case isEmpty(n):
		c.add(key, n, explainEmpty(key, n, t))
	case n.Kind == yaml.MappingNode:
		c.walkMapping(key, n, t)
	case n.Kind == yaml.SequenceNode && t.Kind() == reflect.Slice:
		for i, item := range n.Content {
			if itemKey := subkey(key, strconv.Itoa(i)); isNull(dealias(item)) {
				c.add(itemKey, item, "an empty list entry is dropped: remove it, or quote it if it is intended")
			} else {
				c.walk(itemKey, item, t.Elem())
			}
		}
	case t == reflect.TypeFor[time.Duration]():
		c.add(key, n, explainThousands(n.Value))
	case reflect.Zero(t).CanInt():
		written := n.Value
		truncateFraction(n)
		c.add(key, n, explainInteger(written, n))
	case strings.HasPrefix(key, settingsPrefix):
		c.add(key, n, explainSetting(strings.TrimPrefix(key, settingsPrefix), n.Value))
	}
}

const settingsPrefix = "postgres.settings."

func (c *valueChecker) walkMapping(key string, n *yaml.Node, t reflect.Type) {
	for pair := range slices.Chunk(n.Content, 2) {
		name, value := dealias(pair[0]), dealias(pair[1])
		switch {
		case name.ShortTag() == "!!merge" && value.Kind == yaml.SequenceNode:
			for _, merged := range value.Content {
				c.walk(key, merged, t)
			}
		case name.ShortTag() == "!!merge":
			c.walk(key, value, t)
		case t.Kind() == reflect.Map:
			c.walk(subkey(key, name.Value), value, t.Elem())
		case t.Kind() == reflect.Struct:
			for field := range t.Fields() {
				if tag, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); tag != "" && tag == name.Value {
					c.walk(subkey(key, tag), value, field.Type)
				}
			}
		}
	}
}

func subkey(key, name string) string { return strings.TrimPrefix(key+"."+name, ".") }

func dealias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func isNull(n *yaml.Node) bool { return n.ShortTag() == "!!null" }

func isEmpty(n *yaml.Node) bool { return isNull(n) || n.Value == "" && len(n.Content) == 0 }

// explainEmpty refuses an empty value where the default turns off a protection or an action. That
// is what an unset variable in a template leaves behind. Elsewhere, empty means the default.
func explainEmpty(key string, n *yaml.Node, t reflect.Type) string {
	name := key[strings.LastIndexByte(key, '.')+1:]
	switch {
	case strings.HasPrefix(key, settingsPrefix):
		if isNull(n) {
			return `has no value: give it one, write "" for an empty string, or remove the key`
		}
	case key == plainTextKey:
		return "has no value: write false, or true to allow clients without a certificate"
	case t.Kind() == reflect.Bool:
		return "has no value: write true or false"
	case key == "applications.from":
		return "is empty, which allows connections from anywhere: list the networks, or remove the key"
	case strings.HasSuffix(name, "_file"), strings.HasSuffix(name, "url"), name == "hook", name == "command":
		return "is empty, which turns it off: give it a value, or remove the key"
	}
	return ""
}

func truncateFraction(n *yaml.Node) {
	var number float64
	isFloat := n.ShortTag() == "!!float" && n.Decode(&number) == nil
	if isFloat && math.Abs(number) < math.MaxInt64 {
		n.Value = strconv.FormatFloat(math.Trunc(number), 'e', -1, 64)
	}
}

// explainInteger refuses everything but decimal digits. YAML reads 05432 as octal, and 5.000 as 5.
func explainInteger(written string, n *yaml.Node) string {
	var read int64
	if decimalForm.MatchString(written) || n.Decode(&read) != nil {
		return ""
	}
	meant := strconv.FormatInt(read, 10)
	switch {
	case octalForm.MatchString(written) && read != 0:
		meant = strings.TrimLeft(strings.ReplaceAll(written, "_", ""), "+0")
	case thousandsForm.MatchString(written):
		meant = strings.ReplaceAll(written, ".", "")
	}
	return fmt.Sprintf("%s is read as %d: write a whole number in plain digits, such as %s", written, read, meant)
}

// explainThousands refuses a number such as 8.760h.
func explainThousands(value string) string {
	f := thousandsForm.FindStringSubmatch(value)
	if f == nil {
		return ""
	}
	return fmt.Sprintf("the point in %s is read as a decimal point: write %s, or a whole number of a smaller unit",
		value, f[1]+f[2]+f[3])
}

// explainSetting checks the value of a PostgreSQL setting. PostgreSQL reads integers with a leading
// zero as octal, and rounds fractions.
func explainSetting(name, value string) string {
	if freeFormSetting.MatchString(name) {
		return ""
	}
	if f := settingOctalForm.FindStringSubmatch(value); f != nil {
		return fmt.Sprintf("PostgreSQL reads %s as octal: write %s", value, f[1])
	}
	return explainThousands(value)
}
