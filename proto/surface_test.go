package proto

import (
	"fmt"
	"testing"

	"kineshim/testkit/surface"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Members and shimctl of different versions speak with one another: a number that has another
// meaning breaks them.
func TestReleasesAreKept(t *testing.T) {
	surface.Wire.Check(t, "protobuf", items(File_kineshim_proto), items(File_alarms_proto))
}

func items(file protoreflect.FileDescriptor) (items []string) {
	services, messages := file.Services(), file.Messages()
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for j := range methods.Len() {
			m := methods.Get(j)
			items = append(items, fmt.Sprintf("method %s: %s%s returns %s%s", m.FullName(),
				when(m.IsStreamingClient(), "stream "), m.Input().Name(), when(m.IsStreamingServer(), "stream "),
				m.Output().Name()))
		}
	}
	for i := range messages.Len() {
		fields := messages.Get(i).Fields()
		for j := range fields.Len() {
			f := fields.Get(j)
			kind := f.Kind().String()
			if f.Message() != nil {
				kind = string(f.Message().Name())
			}
			items = append(items, fmt.Sprintf("field %s %d: %s%s %s", f.Parent().FullName(), f.Number(),
				when(f.IsList(), "repeated "), kind, f.Name()))
		}
	}
	return items
}

// when is the word, or nothing.
func when(is bool, word string) string {
	if is {
		return word
	}
	return ""
}
