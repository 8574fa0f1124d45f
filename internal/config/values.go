package config

import (
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
)

// Value is a key that is set, such as vips.0.address.
type Value struct {
	Key, Text string
	// Confidential means that the text may contain a secret.
	Confidential bool
}

// quantity matches values such as 128MB or off, which are no secrets.
var quantity = regexp.MustCompile(`^(on|off|-?[\d.]{1,7}([kMGT]B|ms|s|min|h|d)?)$`)

// Values returns all keys that have a single value. The configuration needn't be valid.
func (n *Node) Values() (all []Value) {
	walk("", reflect.ValueOf(*n), func(key string, v reflect.Value) {
		if k := v.Kind(); k == reflect.Struct || k == reflect.Slice || k == reflect.Map {
			return
		}
		text := fmt.Sprint(reflect.Indirect(v))
		all = append(all, Value{Key: key, Text: text, Confidential: isConfidential(key, text)})
	})
	return all
}

func isConfidential(key, text string) bool {
	index := filepath.Ext(key)
	switch {
	case program.of(strings.TrimSuffix(key, index)):
		return index != ".0" // an argument
	case secret.of(key):
		return !filepath.IsAbs(text) // the secret itself, by mistake
	}
	return confidential.of(key) && !quantity.MatchString(text)
}
