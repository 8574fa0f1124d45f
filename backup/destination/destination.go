// Package destination opens the store that a configuration names.
package destination

import (
	"context"
	"errors"

	"kineshim/backup/store"
	"kineshim/internal/config"
)

// Options describe a destination, with the content of its files. The fields are those of
// config.Backup. Data nodes exchange it as JSON, so fields may only be added.
type Options struct {
	To            string `json:"to"`
	Endpoint      string `json:"endpoint,omitempty"`
	Region        string `json:"region,omitempty"`
	PathStyle     bool   `json:"pathStyle,omitempty"`
	SignedPayload bool   `json:"signedPayload,omitempty"`
	HostKey       string `json:"hostKey,omitempty"`
	CA            []byte `json:"ca,omitempty"`
	Credentials   []byte `json:"credentials,omitempty"`
	// Versions reads the first version of each object in a versioned bucket, even if it has been
	// deleted or overwritten since.
	Versions bool `json:"versions,omitempty"`
}

// Read reads the files that the configuration names.
func Read(c config.Backup) (Options, error) { return Options{}, errors.ErrUnsupported }

// Open returns the store. Its calls fail if they make no progress for a while.
func Open(ctx context.Context, o Options) (store.Store, error) { return nil, errors.ErrUnsupported }
