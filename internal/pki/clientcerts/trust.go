package clientcerts

import (
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"kineshim/internal/fsutil"
	"kineshim/internal/pki"
)

// K3sService is k3s's systemd unit, as it appears in Trust.Services.
const K3sService = "k3s.service"

// Trust says what belongs in the CA file, and whether the running clients have read that. It is a
// stored format, whose file exists only while the endpoint's CA is being renewed.
type Trust struct {
	// CAs are certificates as PEM. A list without the CA that signs is void, and the file then gets
	// that CA alone.
	CAs []string `json:"cas"`
	// Loaded means that no running client has read an earlier CA file.
	Loaded bool `json:"loaded"`
	// Services has the invocation ID of each systemd unit that was running after the CA file had
	// changed. It is nil until they are known.
	Services map[string]string `json:"services"`
}

func (d Dir) trustFile() string { return d.file("ca-renewal.json") }

// Trust reads the state of the CA file. If the record is damaged, the clients count as not restarted.
func (d Dir) Trust() (Trust, error) {
	b, err := fsutil.ReadFile(d.trustFile())
	if errors.Is(err, fs.ErrNotExist) {
		return Trust{Loaded: true}, nil
	}
	if err != nil {
		return Trust{}, err
	}

	var t Trust
	if json.Unmarshal(b, &t) != nil || pki.CheckAuthorities([]byte(strings.Join(t.CAs, ""))) != nil {
		return Trust{}, nil
	}
	return t, nil
}

// Settled reports whether all clients trust only the CA that signs.
func (t Trust) Settled() bool { return t.Loaded && len(t.CAs) <= 1 }

// SaveTrust stores the state. If its CAs have changed, the next Renew writes them to the CA file.
func (d Dir) SaveTrust(t Trust) error {
	if t.Settled() {
		if err := fsutil.Remove(d.trustFile()); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}

	b, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return fsutil.ReplaceIfChanged(d.trustFile(), b, 0o600)
}

// renewCA writes the CA file. Whatever has made it differ, such as a rollback, running clients may have
// read that content. This is recorded first, so that a crash can't hide the need for a restart.
func (k Renewer) renewCA() error {
	trust, err := k.Trust()
	if err != nil {
		return err
	}
	old, err := readOptional(k.CA())
	if err != nil {
		return err
	}

	cas := trust.CAs
	if signer := string(k.Authorities.Endpoint.PEM()); !slices.Contains(cas, signer) {
		cas = []string{signer}
	}
	wanted := strings.Join(cas, "")

	isFirst := old == nil && trust.Settled()
	fileChanges := string(old) != wanted && !isFirst
	listChanges := !trust.Settled() && !slices.Equal(cas, trust.CAs)
	if fileChanges || listChanges {
		if err := k.SaveTrust(Trust{CAs: cas}); err != nil {
			return err
		}
	}
	return fsutil.Overwrite(0o600, fsutil.Content{Path: k.CA(), Bytes: []byte(wanted)})
}
