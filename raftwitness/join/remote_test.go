package join

import (
	"testing"
)

func TestReserveRemoteWitness_WaitsOnlyForNewServer(t *testing.T) {
	f, data, witness := founding(t)
	for name, address := range map[string]string{"a": "vps:2384", "w": f.Founder.Raft} {
		if err := f.ReserveRemoteWitness(name, address); err == nil {
			t.Errorf("%s at %s was accepted beside the founder", name, address)
		}
	}
	if err := f.ReserveRemoteWitness("w", "vps:2384"); err != nil {
		t.Fatal(err)
	}

	admit := func(q Request) error {
		_, _, err := f.Admit(q, nil, "10.0.0.2", noon)
		return err
	}
	for _, secret := range [][]byte{nil, witness.Secret[:]} {
		if admit(Request{Secret: secret, Name: "w", Raft: "vps:2384"}) == nil {
			t.Errorf("the secret %x got the reserved place", secret)
		}
	}

	q := dataRequest(data, "b", "10.0.0.2")
	if err := admit(q); err != nil || !f.Complete() {
		t.Fatalf("Admit() = %v, with %v missing; want a complete cluster", err, f.Missing())
	}
	if err := f.ReserveRemoteWitness("w", "other:2384"); err == nil {
		t.Error("the witness of a complete cluster was changed")
	}
}
