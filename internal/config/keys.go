package config

import (
	"reflect"
	"slices"
	"strings"
)

// Changed returns the keys whose values differ between two configurations, such as log.level or
// postgres.settings.work_mem. A list is one key.
func Changed[T any](a, b T) []string { return changed("", reflect.ValueOf(a), reflect.ValueOf(b)) }

func changed(key string, a, b reflect.Value) (keys []string) {
	switch a.Kind() {
	case reflect.Struct:
		for i := range a.NumField() {
			if name := keyOf(a.Type().Field(i)); name != "" {
				keys = append(keys, changed(subkey(key, name), a.Field(i), b.Field(i))...)
			}
		}
	case reflect.Map:
		for _, k := range append(a.MapKeys(), b.MapKeys()...) {
			if x, y := a.MapIndex(k), b.MapIndex(k); !x.IsValid() || !y.IsValid() || differs(x, y) {
				keys = append(keys, subkey(key, k.String()))
			}
		}
		slices.Sort(keys)
		keys = slices.Compact(keys)
	default:
		if differs(a, b) {
			keys = []string{key}
		}
	}
	return keys
}

func differs(a, b reflect.Value) bool {
	if a.Kind() == reflect.Slice && a.Len()+b.Len() == 0 {
		return false
	}
	return !reflect.DeepEqual(a.Interface(), b.Interface())
}

// WithKeys returns to with from's values for the keys, which are sections or results of Changed. It
// modifies neither argument.
func WithKeys[T any](to, from T, keys ...string) T {
	for _, key := range keys {
		copyKey(reflect.ValueOf(&to).Elem(), reflect.ValueOf(from), key)
	}
	return to
}

func copyKey(to, from reflect.Value, key string) {
	switch {
	case key == "":
		to.Set(from)
	case to.Kind() == reflect.Map: // its keys may contain dots
		clone := reflect.MakeMap(to.Type())
		for k, v := range to.Seq2() {
			clone.SetMapIndex(k, v)
		}
		clone.SetMapIndex(reflect.ValueOf(key), from.MapIndex(reflect.ValueOf(key))) // deletes a missing one
		to.Set(clone)
	default:
		name, rest, _ := strings.Cut(key, ".")
		copyKey(fieldFor(to, name), fieldFor(from, name), rest)
	}
}

// Under reports whether key is one of the parents, or below one.
func Under(key string, parents ...string) bool {
	return slices.ContainsFunc(parents, func(p string) bool { return key == p || strings.HasPrefix(key, p+".") })
}

// fieldFor returns the field of a struct that has the YAML key, which must exist.
func fieldFor(v reflect.Value, name string) reflect.Value {
	for i := range v.NumField() {
		if keyOf(v.Type().Field(i)) == name {
			return v.Field(i)
		}
	}
	panic("config: no key " + name + " in " + v.Type().String())
}

// keyOf returns a field's YAML key; "" if it has none.
func keyOf(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
	return name
}

// KeyError is a problem with the value of a YAML key.
type KeyError struct {
	Key string
	Err error
}

func (e KeyError) Error() string { return e.Key + ": " + e.Err.Error() }
func (e KeyError) Unwrap() error { return e.Err }
