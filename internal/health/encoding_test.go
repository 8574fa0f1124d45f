package health

import (
	"reflect"
	"slices"
	"testing"
)

func TestSanitized_CountsTheLinesThatItLeavesOut(t *testing.T) {
	many := slices.Repeat([]string{"line"}, maxLines+5)
	c := Report{{Details: many, Remedy: many}}.Sanitized().Sanitized()[0]

	want := append(slices.Clone(many[:maxLines-1]), "and 6 more")
	if !slices.Equal(c.Details, want) || !slices.Equal(c.Remedy, want) {
		t.Errorf("details = %q, remedy = %q; want %q", c.Details, c.Remedy, want)
	}
}

func TestDecode_LimitsFieldsOfAnyType(t *testing.T) {
	type item struct{ Names []string }
	const items Field[[]item] = "items"

	hostile := item{slices.Repeat([]string{"a\x1b[2J\nb"}, 2*MaxItems)}
	sent := Condition{Observer: "a"}.With(items, slices.Repeat([]item{hostile}, 2*MaxItems))
	received, err := Decode(Report{sent}.Encode("a"))
	if err != nil {
		t.Fatal(err)
	}

	clean := item{slices.Repeat([]string{"a [2J b"}, MaxItems)}
	if got := received[0].Get(items); !reflect.DeepEqual(got, slices.Repeat([]item{clean}, MaxItems)) {
		t.Errorf("%d items have arrived, want %d with %[2]d single lines each", len(got), MaxItems)
	}
}

func TestGet_ValueOfAnotherTypeIsZero(t *testing.T) {
	c := Condition{}.With(Field[[]any]("names"), []any{"a", 1})
	if got := c.Get(Field[[]string]("names")); got != nil {
		t.Errorf("Get() = %q, want nil", got)
	}
}
