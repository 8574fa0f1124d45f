// Package backupflags has the flags with which shimctl and kineshim init name a backup.
package backupflags

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/destination"
	"kineshim/backup/envelope"
	"kineshim/internal/config"
)

// maxKeyFile is enough for a password manager's note with the key in it.
const maxKeyFile = 64 << 10

// Destination names a destination and its key. The command sets To.
type Destination struct {
	config.Backup
	// KeyFile has the recovery key; "-" is standard input.
	KeyFile string
	// Versions is that of destination.Options.
	Versions bool
	// NodeFiles has the content of the files that a node's settings name, from the node.
	NodeFiles map[string][]byte
}

// ReadFile reads a file of the result of Over. Only those that flags name come from the disk: root
// must not read whatever an unprivileged service names.
func (d *Destination) ReadFile(path string) ([]byte, error) {
	for _, given := range []string{d.CredentialsFile, d.CAFile, d.K3sTokenFile} {
		if abs, err := filepath.Abs(given); given != "" && err == nil && abs == path {
			return os.ReadFile(path)
		}
	}
	if content, ok := d.NodeFiles[path]; ok {
		return content, nil
	}
	return nil, &fs.PathError{Op: "read", Path: path, Err: errors.New("kineshim can't read it: name it with a flag")}
}

// Key returns the key in KeyFile, or else the one in a file of NodeFiles.
func (d *Destination) Key(stdin io.Reader, nodeKeyFile string) (*envelope.Key, error) {
	if text, ok := d.NodeFiles[nodeKeyFile]; ok && d.KeyFile == "" {
		return envelope.ParseKey(text)
	}
	return d.readKey(stdin)
}

// Add adds the flags that describe the destination.
func (d *Destination) Add(f *pflag.FlagSet) {
	f.StringVar(&d.CredentialsFile, "credentials-file", "", "`file` with S3's two keys, or SFTP's private key or password")
	f.StringVar(&d.Endpoint, "endpoint", "", "`URL` of an S3 service other than AWS")
	f.StringVar(&d.Region, "region", "", "S3 region, if the service needs one")
	f.StringVar(&d.CAFile, "ca-file", "", "`file` with the S3 service's private CA")
	f.BoolVar(&d.PathStyle, "path-style", false, "never put the S3 bucket into the host name")
	f.BoolVar(&d.SignedPayload, "signed-payload", false, "sign the body of each S3 request")
	f.StringVar(&d.HostKey, "host-key", "", "the SFTP server's public key, or its SHA256 `fingerprint`")
	f.StringVar(&d.KeyFile, "recovery-key-file", "", "`file` with the recovery key; - for standard input")
}

// AddVersions adds the flag for commands that only read.
func (d *Destination) AddVersions(f *pflag.FlagSet) {
	f.BoolVar(&d.Versions, "versions", false, "also read deleted and overwritten objects of a versioned S3 bucket")
}

// Over returns a configuration with the given flags in place of its values. If they name another
// destination, nothing that describes the configured one is kept.
func (d *Destination) Over(c config.Backup) (config.Backup, error) {
	if to := strings.TrimSpace(d.To); to != "" && strings.TrimSuffix(to, "/") != strings.TrimSuffix(c.To, "/") {
		c.To, c.CredentialsFile, c.Endpoint, c.Region, c.CAFile, c.HostKey = to, "", "", "", "", ""
		c.PathStyle, c.SignedPayload = false, false
	}
	c.Endpoint, c.Region = cmp.Or(d.Endpoint, c.Endpoint), cmp.Or(d.Region, c.Region)
	c.HostKey = cmp.Or(d.HostKey, c.HostKey)
	c.PathStyle, c.SignedPayload = c.PathStyle || d.PathStyle, c.SignedPayload || d.SignedPayload
	for to, given := range map[*string]string{&c.CredentialsFile: d.CredentialsFile, &c.CAFile: d.CAFile} {
		if given == "" {
			continue
		}
		var err error
		if *to, err = filepath.Abs(given); err != nil {
			return c, err
		}
	}
	if err := c.CheckDestination(); err != nil {
		return c, errors.New(flagNames.Replace(err.Error()))
	}
	return c, nil
}

var flagNames = strings.NewReplacer("backup.to:", "it", "backup.credentials_file:", "--credentials-file",
	"backup.endpoint:", "--endpoint")

func (d *Destination) readKey(stdin io.Reader) (*envelope.Key, error) {
	if d.KeyFile == "" {
		return nil, errors.New("the backup is encrypted: name a file that has the recovery key with --recovery-key-file")
	}
	if strings.HasPrefix(strings.ToUpper(d.KeyFile), "AGE-SECRET-KEY-") {
		return nil, errors.New("--recovery-key-file takes a file, because other users can see arguments: " +
			"save the key in one, or pass - and paste it")
	}
	if d.KeyFile != "-" {
		f, err := os.Open(d.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("read the recovery key: %w", err)
		}
		defer f.Close()
		stdin = f
	}
	text, err := io.ReadAll(io.LimitReader(stdin, maxKeyFile))
	if err != nil {
		return nil, fmt.Errorf("read the recovery key: %w", err)
	}
	key, err := envelope.ParseKey(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", d.KeyFile, err)
	}
	return key, nil
}

// Open opens the result of Over. The caller closes the store.
func (d *Destination) Open(ctx context.Context, c config.Backup, key *envelope.Key) (*archive.Archive, error) {
	a := &archive.Archive{Key: key, TempDir: cmp.Or(os.Getenv("TMPDIR"), "/var/tmp")} // /tmp is often in memory
	o, err := destination.ReadWith(c, d.ReadFile)
	if err != nil {
		return nil, err
	}
	o.Versions = d.Versions
	a.Store, err = destination.Open(ctx, o)
	return a, err
}

// Moment names a moment.
type Moment struct {
	at, history string
	revision    int64
}

// Add adds the flags.
func (m *Moment) Add(f *pflag.FlagSet) {
	f.StringVar(&m.at, "at", "", "the `time`: \"2026-12-26 14:05\" in this machine's time zone, or how long ago: 10m, 2d")
	f.Int64Var(&m.revision, "revision", 0, "the revision, instead of --at; without either, the newest backup")
	f.StringVar(&m.history, "history", "", "the `name` of a history, if the destination has several at that time")
}

// Parse returns the moment.
func (m *Moment) Parse(now time.Time) (moment catalog.Moment, err error) {
	moment = catalog.Moment{Revision: m.revision, History: m.history, Now: now}
	switch {
	case m.revision < 0:
		return moment, errors.New("--revision must be positive")
	case m.at != "" && m.revision != 0:
		return moment, errors.New("use either --at or --revision")
	case m.at != "":
		if moment.Time, err = catalog.ParseTime(m.at, now); err != nil {
			return moment, fmt.Errorf("--at: %w", err)
		}
	}
	return moment, nil
}
