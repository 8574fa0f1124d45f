package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// revisionBodies returns JSON for each revision in a message, in both spellings, with %s for its value.
func revisionBodies(message protoreflect.MessageDescriptor, depth int) (all []string) {
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		var values []string
		if field.Kind() == protoreflect.Int64Kind && strings.Contains(field.TextName(), "rev") {
			values = []string{"%s"}
		} else if field.Message() != nil && depth > 0 {
			values = revisionBodies(field.Message(), depth-1)
		}

		for _, value := range values {
			if field.IsList() {
				value = "[{}, " + value + "]"
			}
			all = append(all, `{"`+field.TextName()+`": `+value+"}", `{"x": [{}], "`+field.JSONName()+`":`+value+"}")
		}
	}
	return all
}

func TestCheckRevisions_CoversEveryField(t *testing.T) {
	const nestedTxnDepth = 4
	refused := map[string]bool{
		"1.7994269108978e+15": true, `"1.7994269108978e+15"`: true, "1E3": true, "5.0": true, `"5\u002e0"`: true,
		"1799426910897812": false, `"1799426910897812"`: false, "-1": false, "null": false,
	}

	bodies := 0
	for _, file := range []protoreflect.FileDescriptor{
		etcdserverpb.File_rpc_proto, v3electionpb.File_v3election_proto, v3lockpb.File_v3lock_proto,
	} {
		for i := range file.Messages().Len() {
			request := file.Messages().Get(i)
			if !strings.HasSuffix(string(request.Name()), "Request") {
				continue
			}
			for _, format := range revisionBodies(request, nestedTxnDepth) {
				bodies++
				for value, want := range refused {
					body := fmt.Appendf(nil, format, value)
					if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).
						Unmarshal(body, dynamicpb.NewMessage(request)); err != nil {
						t.Fatalf("the gateway wouldn't accept %s: %v", body, err)
					}
					if err := checkRevisions(body); (err != nil) != want {
						t.Errorf("checkRevisions(%s) = %v; want an error: %t", body, err, want)
					}
				}
			}
		}
	}
	if bodies == 0 {
		t.Error("no request has a revision")
	}
}

func TestCheckRevisions_OnlyLooksAtRevisions(t *testing.T) {
	for body, want := range map[string]bool{
		`{"TTL": 30.0, "limit": 1e3}`:                  false, // Python writes durations that way
		`{"key": "revision", "value": "1e30"}`:         false,
		`{"x": ["revision", 1.5]}`:                     false,
		`{"target": "MOD", "revision": "none"`:         false,
		`{"r\u0065vision": 1.0}`:                       true,
		`{"x": 1, "x": 2, "revision": 1.0}`:            true,
		`{}{"create_request":{"start_revision": 1e3}}`: true,
	} {
		if err := checkRevisions([]byte(body)); (err != nil) != want {
			t.Errorf("checkRevisions(%s) = %v; want an error: %t", body, err, want)
		}
	}
}
