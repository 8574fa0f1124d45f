package config

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"
)

// The cluster settings that shimctl backup setup writes. The key has a section of its own, so that
// replacing the other one can't remove it.
const (
	BackupSection    = "backup"
	BackupKeySection = "backup_key_file"
)

// Backup configures continuous backups. Zero values are defaults.
type Backup struct {
	// To is s3://BUCKET/PREFIX, sftp://USER@HOST/PATH or a directory; "" disables backups.
	To string `yaml:"to,omitempty"`
	// CredentialsFile has S3's two keys, or SFTP's private key or password.
	CredentialsFile string `yaml:"credentials_file,omitempty"`

	// Endpoint is the URL of an S3 service other than AWS, and CAFile has its private CA.
	Endpoint string `yaml:"endpoint,omitempty"`
	CAFile   string `yaml:"ca_file,omitempty"`
	Region   string `yaml:"region,omitempty"`
	// PathStyle always puts the bucket into the path. Otherwise it goes into the host name if the service wants that.
	PathStyle bool `yaml:"path_style,omitempty"`
	// SignedPayload includes the body in each request's signature.
	SignedPayload bool `yaml:"signed_payload,omitempty"`
	// HostKey is the SFTP server's public key, or its SHA256 fingerprint.
	HostKey string `yaml:"host_key,omitempty"`

	// Interval is the longest time until a change is stored.
	Interval time.Duration `yaml:"interval,omitempty"`
	// VerifyAt is the local time of the nightly verification and snapshot, as HH:MM.
	VerifyAt string `yaml:"verify_at,omitempty"`
	// DatabasesEvery is the time between two dumps of an application database that changes.
	DatabasesEvery time.Duration `yaml:"databases_every,omitempty"`
	Keep           Keep          `yaml:"keep,omitempty"`
	// K3sTokenFile has k3s's server token, for a k3s that kineshim doesn't configure.
	K3sTokenFile string `yaml:"k3s_token_file,omitempty"`
}

// Keep is a retention policy. Only hours, days and weeks that have backups count.
type Keep struct {
	// Hours is how far back every moment can be restored.
	Hours int `yaml:"hours,omitempty"`
	// Days and Weeks keep one moment of each.
	Days  int `yaml:"days,omitempty"`
	Weeks int `yaml:"weeks,omitempty"`
}

// The defaults of Backup.
const (
	DefaultBackupInterval = time.Minute
	DefaultVerifyAt       = "03:00"
	DefaultDatabasesEvery = time.Hour

	DefaultKeepHours, DefaultKeepDays, DefaultKeepWeeks = 24, 14, 8
)

// maxDumpEvery is the longest interval between a database's dumps.
const maxDumpEvery = 7 * 24 * time.Hour

// VerifyAtLayout is the format of Backup.VerifyAt.
const VerifyAtLayout = "15:04"

// The values of BackupURL's scheme.
const (
	SchemeS3, SchemeSFTP, SchemeDirectory = "s3", "sftp", "file"
)

// BackupURL parses Backup.To. A directory is taken literally. Errors don't quote the text, which
// may contain a password by mistake.
func BackupURL(to string) (*url.URL, error) {
	if filepath.IsAbs(to) {
		return &url.URL{Scheme: SchemeDirectory, Path: filepath.Clean(to)}, nil
	}
	u, err := url.Parse(to)
	if err != nil || u.Scheme != SchemeS3 && u.Scheme != SchemeSFTP || u.Hostname() == "" ||
		strings.ContainsAny(to, "?#") {
		return nil, errors.New("must be s3://BUCKET/PREFIX, sftp://USER@HOST/PATH, or the absolute path of a directory")
	}
	if _, has := u.User.Password(); has || u.Scheme == SchemeS3 && u.User != nil {
		return nil, errors.New("must not contain credentials: put them into the credentials file")
	}
	if u.Scheme == SchemeSFTP && u.User.Username() == "" {
		return nil, errors.New("has no user: write sftp://USER@HOST/PATH")
	}
	return u, nil
}

// LastNight returns the last time of day that verify_at names.
func (b Backup) LastNight(now time.Time) time.Time {
	at, _ := time.Parse(VerifyAtLayout, b.VerifyAt) // the configuration has been validated
	for days := 0; ; days++ {
		t := time.Date(now.Year(), now.Month(), now.Day()-days, at.Hour(), at.Minute(), 0, 0, now.Location())
		if !t.After(now) {
			return t
		}
	}
}

// WithDefaults fills in what isn't set.
func (b Backup) WithDefaults() Backup {
	b.setDefaults()
	return b
}

func (b *Backup) setDefaults() {
	if b.To == "" {
		return
	}
	setDuration(&b.Interval, DefaultBackupInterval)
	setDuration(&b.DatabasesEvery, DefaultDatabasesEvery)
	b.VerifyAt = cmp.Or(b.VerifyAt, DefaultVerifyAt)
	setInt(&b.Keep.Hours, DefaultKeepHours)
	setInt(&b.Keep.Days, DefaultKeepDays)
	setInt(&b.Keep.Weeks, DefaultKeepWeeks)
}

func (m *fieldErrors) backup(n *Node) {
	for _, f := range n.BackupFiles() {
		m.dir(f.Key, f.Path)
	}
	b := n.Backup
	if b == (Backup{}) {
		return
	}
	if n.Engine == EngineKine {
		m.add("backup", "requires engine: native")
	}
	if m.backupDestination(b); b.To == "" {
		return
	}
	m.between("backup.interval", b.Interval, time.Second, time.Hour)
	m.between("backup.databases_every", b.DatabasesEvery, time.Minute, maxDumpEvery)
	if _, err := time.Parse(VerifyAtLayout, b.VerifyAt); err != nil {
		m.add("backup.verify_at", "%q must be a time of day, such as %q", b.VerifyAt, DefaultVerifyAt)
	}
	if min(b.Keep.Hours, b.Keep.Days, b.Keep.Weeks) < 1 {
		m.add("backup.keep", "hours, days and weeks must be at least 1")
	}
}

func (m *fieldErrors) backupDestination(b Backup) {
	u, err := BackupURL(b.To)
	if err != nil {
		m.add("backup.to", "%w", err)
		return
	}
	if u.Scheme != SchemeDirectory && b.CredentialsFile == "" {
		m.add("backup.credentials_file", "is required for %s://", u.Scheme)
	}
	if b.Endpoint == "" {
		return
	}
	e, err := url.Parse(b.Endpoint)
	switch {
	case u.Scheme != SchemeS3:
		m.add("backup.endpoint", "only applies to s3://")
	case err != nil || e.Scheme != "https" && e.Scheme != "http" || e.Host == "" || e.User != nil ||
		strings.Trim(e.Path, "/") != "" || e.RawQuery != "":
		m.add("backup.endpoint", "must be a URL without a path or credentials, such as https://s3.example.net")
	}
}

// CheckDestination validates the fields that describe the destination.
func (b Backup) CheckDestination() error {
	var m fieldErrors
	if m.backupDestination(b); len(m) > 0 {
		return fmt.Errorf("invalid destination:\n%w", errors.Join(m...))
	}
	return nil
}
