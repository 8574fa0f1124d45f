package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"kineshim/backup/catalog"
	"kineshim/backup/hostfiles"
	"kineshim/k3s/k3sconfig"
	"kineshim/kineshim/snapshot"
)

// Config is the body of a config object, as JSON. It is a stored format, so fields may only be
// added.
type Config struct {
	// Node wrote it, with this version of kineshim.
	Node     string `json:"node"`
	Software string `json:"software"`
	// Postgres is the major version that made the dumps; 0 if it is unknown.
	Postgres int `json:"postgres,omitempty"`
	// File is that node's configuration file.
	File string `json:"file"`
	// Sections has the YAML of each of config.ClusterSections that is in effect, whether it comes from
	// the file or from the cluster settings.
	Sections map[string]string `json:"sections"`
	// Files has the content of the files that the sections name, by path.
	Files map[string][]byte `json:"files"`
	// K3s is nil if k3s's tokens are unknown. K3sVersion is "" if no k3s server has registered.
	K3s        *k3sconfig.Tokens `json:"k3s,omitempty"`
	K3sVersion string            `json:"k3sVersion,omitempty"`
	// Hosts has the configuration files that root has copied on each server.
	Hosts hostfiles.Servers `json:"hosts,omitempty"`
	// Access has etcd's users and roles, whose changes have no revisions; nil if there are none.
	Access *snapshot.Access `json:"access,omitempty"`
}

// ReadConfig reads a config object.
func (a *Archive) ReadConfig(ctx context.Context, e catalog.Entry) (*Config, error) {
	var body bytes.Buffer
	if err := a.Copy(ctx, &body, e); err != nil {
		return nil, err
	}
	c := new(Config)
	if json.Unmarshal(body.Bytes(), c) != nil { // the error could quote a secret
		return nil, fmt.Errorf("%s is not valid JSON", e.Name())
	}
	return c, nil
}
