package health

import (
	"encoding/json"
	"encoding/json/jsontext"
	"maps"
	"slices"
)

// Field names a value of type T that a condition carries to other members and to shimctl. The name is its
// key in the condition's JSON. Receivers keep at most MaxItems elements of a list.
type Field[T any] string

// Get returns a field's value. That is zero if the condition lacks it, or has a value of another type.
func (c Condition) Get[T any](f Field[T]) T {
	var zero, value T
	encoded, ok := c.Fields[string(f)]
	if !ok || json.Unmarshal(encoded, &value) != nil {
		return zero
	}
	return value
}

// emptyValues are left out.
var emptyValues = []string{"", "null", "false", `""`, "[]"}

// With sets a field.
func (c Condition) With[T any](f Field[T], value T) Condition {
	encoded, _ := json.Marshal(value) // it fails only for a time after the year 9999, and the field is then absent

	fields := map[string]jsontext.Value{string(f): encoded}
	for name, other := range c.Fields {
		if name != string(f) {
			fields[name] = other
		}
	}
	maps.DeleteFunc(fields, func(_ string, v jsontext.Value) bool { return slices.Contains(emptyValues, string(v)) })

	c.Fields = nil
	if len(fields) > 0 {
		c.Fields = fields
	}
	return c
}

// Add appends to a field that is a list.
func (c Condition) Add[T any](f Field[[]T], values ...T) Condition {
	return c.With(f, append(c.Get(f), values...))
}
