package passwords

import (
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"testing"

	"kineshim/raftwitness/votertest"
)

func TestLoad_NeverReturnsDamagedPasswords(t *testing.T) {
	dir := votertest.MemoryDir(t)
	b, err := Generate()
	if err == nil {
		err = SaveEncoded(dir, b)
	}
	want, loadErr := Load(dir)
	if err != nil || loadErr != nil {
		t.Fatal(err, loadErr)
	}
	intact := votertest.Files(t, dir)
	for seed := range votertest.DamageSeeds(120) {
		kind := votertest.DamageKinds[seed%uint64(len(votertest.DamageKinds))]
		votertest.Restore(t, dir, intact)
		votertest.Damage(t, rand.New(rand.NewPCG(seed, 0)), filepath.Join(dir, File), kind, nil)
		if got, err := Load(dir); err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("%s, seed %d: other passwords", kind, seed)
		}
	}
}
