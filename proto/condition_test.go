package proto

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	protobuf "google.golang.org/protobuf/proto"

	"kineshim/internal/health"
)

// shimctl and the status page must see the same report, so a new field fails this until it is converted.
func TestConditions_KeepEveryField(t *testing.T) {
	for i, field := range reflect.VisibleFields(reflect.TypeFor[health.Condition]()) {
		if !field.IsExported() {
			continue
		}

		// One field at a time, so that two swapped booleans are noticed too.
		var want health.Condition
		fill(t, reflect.ValueOf(&want).Elem().Field(i), new(int))

		encoded, err := protobuf.Marshal(&StatusResponse{Conditions: Conditions(health.Report{want})})
		if err != nil {
			t.Fatal(err)
		}
		var received StatusResponse
		if err := protobuf.Unmarshal(encoded, &received); err != nil {
			t.Fatal(err)
		}

		got := ReportOf(received.Conditions)
		if diff := cmp.Diff(health.Report{want}, got, cmpopts.IgnoreUnexported(want)); diff != "" {
			t.Errorf("%s after the round trip (-want +got):\n%s", field.Name, diff)
		}
	}
}

// fill sets v and everything in it to distinct values that aren't zero.
func fill(t *testing.T, v reflect.Value, counter *int) {
	*counter++
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.UnixMilli(int64(*counter))))
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(int64(time.Second))
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint("text ", *counter))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0), counter)
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(t, field, counter)
		}
	default:
		t.Fatalf("fill doesn't know the type %s", v.Type())
	}
}
