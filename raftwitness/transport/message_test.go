package transport

import (
	"bytes"
	"encoding/json"
	"math"
	"strings"
	"testing"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
)

// The first released version reads 2048 bytes.
func TestHellosAreShortEnoughForTheFirstVersion(t *testing.T) {
	id, name := strings.Repeat("f", 16), strings.Repeat("n", 63)+"-12345678"
	const most = 1<<64 - 1
	c := incarnation.Claim{Log: id, Run: most, Nonce: id, Term: most, Index: most, Version: strings.Repeat("v", 64),
		Level:      1<<32 - 1,
		Generation: most, GenerationID: name, Incarnation: most, Epoch: most}
	for what, v := range map[string]any{
		"hello":         hello{Cluster: id, From: name, To: name, Promise: 1<<63 - 1, Claim: c},
		"renewal":       hello{Cluster: id, From: name, To: name, Promise: 1<<63 - 1, Claim: c, Renew: make([]byte, 500)},
		"refusal":       Reply{Error: strings.Repeat("x", maxError), Breach: incarnation.Superseded, Server: name, Claim: c},
		"a certificate": Reply{Server: name, Claim: c, Certificate: make([]byte, 900)},
		// As package alarm limits it.
		"alarms": Reply{Server: name, Alarms: []byte(`"` + strings.Repeat("x", 1700) + `"`)},
	} {
		var b bytes.Buffer
		if err := writeFrame(&b, v); err != nil || b.Len() > maxFrame {
			t.Errorf("%s: %d bytes, %v", what, b.Len(), err)
		}
	}
}

// The longest messages still fit into what the other end reads.
func TestLongestHelloIsRead(t *testing.T) {
	long := func(n int) string { return strings.Repeat("x", n) }
	server, nonce, most := long(63+9), long(16), uint64(math.MaxUint64)
	s := &incarnation.Statement{
		Log: nonce, Run: most, Nonce: nonce, Term: most, Index: most, Rival: nonce, Seal: long(32),
	}
	c := incarnation.Claim{
		Log: nonce, Run: most, Nonce: nonce, Term: most, Index: most, Version: long(64), Level: math.MaxUint32, Void: true,
		Generation: most, GenerationID: server, Incarnation: most, Epoch: most,
	}
	stated := c
	stated.Statement = s
	for what, v := range map[string]any{
		"a data node's hello": hello{
			Cluster: member.NewClusterID(), From: server, To: server, Promise: math.MaxInt64, Claim: stated,
			Void: long(maxError),
		},
		"a data node's refusal": Reply{Error: long(maxError), Breach: incarnation.Superseded, Server: server, Claim: stated},
		"a witness's refusal": Reply{
			Error: long(maxError), Breach: incarnation.Superseded, Server: server, Claim: c, Proof: s,
		},
	} {
		if b, err := json.Marshal(v); err != nil || len(b) > maxFrame {
			t.Errorf("%s has %d bytes, %v", what, len(b), err)
		}
	}
}

func TestFitted_KeepsComparisonsExceptBesideLargeMessages(t *testing.T) {
	long := func(n int) string { return strings.Repeat("x", n) }
	server, nonce, most := long(63+15), long(16), uint64(math.MaxUint64)
	run := incarnation.RunID{Log: nonce, Run: most, Nonce: nonce}
	claim := incarnation.Claim{
		Log: nonce, Run: most, Nonce: nonce, Term: most, Index: most, Version: long(64), Level: math.MaxUint32,
		Statement: &incarnation.Statement{Log: nonce, Run: most, Nonce: nonce, Seal: long(32)},
		Witnesses: map[string]incarnation.RunID{server: run}, SplitFrom: []string{server, server},
		History:    record.Mark{Generation: server, Index: most, Epoch: most, Event: nonce},
		Generation: most, GenerationID: server, Incarnation: most, Epoch: most,
	}

	connect := hello{Cluster: member.NewClusterID(), From: server, To: server, Claim: claim}.fitted()
	refusal := Reply{Error: long(400), Server: server, Claim: claim}.fitted()
	if connect.Claim.Witnesses == nil || refusal.Claim.SplitFrom == nil {
		t.Errorf("the comparisons are missing in %+v or %+v", connect, refusal)
	}

	notice := hello{Cluster: member.NewClusterID(), From: server, To: server, Claim: claim, Void: long(maxError)}
	certificate := Reply{Server: server, Claim: claim, Certificate: make([]byte, 900)}
	if !fitsFrame(notice.fitted()) || !fitsFrame(certificate.fitted()) {
		t.Error("a notice or a certificate is too long")
	}
}
