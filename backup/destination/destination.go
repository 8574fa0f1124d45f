// Package destination opens the store that a configuration names.
package destination

import (
	"context"
	"errors"
	"fmt"

	"kineshim/backup/store"
	"kineshim/backup/store/dirstore"
	"kineshim/backup/store/s3store"
	"kineshim/backup/store/sftpstore"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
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
func Read(c config.Backup) (Options, error) { return ReadWith(c, fsutil.ReadExternal) }

// ReadWith is Read with another source of the files, whose errors are *fs.PathError.
func ReadWith(c config.Backup, readFile func(path string) ([]byte, error)) (Options, error) {
	o := Options{
		To: c.To, Endpoint: c.Endpoint, Region: c.Region,
		PathStyle: c.PathStyle, SignedPayload: c.SignedPayload, HostKey: c.HostKey,
	}
	var err error
	if c.CredentialsFile != "" {
		if o.Credentials, err = readFile(c.CredentialsFile); err != nil {
			// The path isn't quoted: someone may have put the secret itself there.
			return Options{}, fmt.Errorf("read the credentials file (backup.credentials_file): %w", errors.Unwrap(err))
		}
	}
	if c.CAFile != "" {
		if o.CA, err = readFile(c.CAFile); err != nil {
			return Options{}, fmt.Errorf("read the CA file (backup.ca_file): %w", err)
		}
	}
	return o, nil
}

// Open returns the store, without accessing the destination. Its calls fail if they make no progress
// for a while.
func Open(_ context.Context, o Options) (store.Tree, error) { return OpenAsOwner(o, "") }

// OpenAsOwner is Open, but accesses a directory as dirstore.NewAsOwner does.
func OpenAsOwner(o Options, dataDir string) (store.Tree, error) {
	u, err := config.BackupURL(o.To)
	if err != nil {
		return nil, fmt.Errorf("the destination %w", err)
	}
	if o.Versions && u.Scheme != config.SchemeS3 {
		return nil, errors.New("only s3:// destinations have versions")
	}
	var s store.Tree
	switch u.Scheme {
	case config.SchemeDirectory:
		s = dirstore.NewAsOwner(u.Path, dataDir)
	case config.SchemeSFTP:
		s, err = sftpstore.New(u, o.HostKey, o.Credentials)
	default:
		s, err = s3store.New(s3store.Options{
			Bucket: u.Host, Prefix: u.Path, Endpoint: o.Endpoint, Region: o.Region, PathStyle: o.PathStyle,
			SignedPayload: o.SignedPayload, Versions: o.Versions, CA: o.CA, Credentials: o.Credentials,
		})
	}
	if err != nil {
		return nil, err
	}
	return stallGuard{s}, nil
}
