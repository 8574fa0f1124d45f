package k3sdata

import (
	"testing"

	"kineshim/internal/k3s/k3sconfig"
)

func TestStoragePathToInherit(t *testing.T) {
	for want, model := range map[string]k3sconfig.Flags{
		"": {}, "/srv/volumes": {storageFlag: {"/srv/volumes/"}}, "/srv/storage": {"data-dir": {"/srv"}},
	} {
		if got := storagePathToInherit(k3sconfig.Server{}, model); got != want {
			t.Errorf("new server beside %v: got %q, want %q", model, got, want)
		}
		if got := storagePathToInherit(k3sconfig.Server{HasData: true}, model); got != "" {
			t.Errorf("existing server beside %v: got %q, want none", model, got)
		}
	}
}
