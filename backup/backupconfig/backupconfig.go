// Package backupconfig collects what a backup needs besides the keys: kineshim's configuration,
// k3s's tokens and version, and both servers' configuration files.
package backupconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/backup/archive"
	"kineshim/internal/config"
	"kineshim/internal/version"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
)

const (
	// recheckEvery is how often k3s's data is read again. Decrypting it is slow on purpose.
	recheckEvery = 5 * time.Minute
	readTimeout  = 30 * time.Second
)

// Collector belongs to one goroutine at a time.
type Collector struct {
	// Path is the configuration file, and Current returns what is in effect.
	Path      string
	Current   func() config.Node
	Datastore etcdserverpb.KVClient

	k3s k3sState
}

// k3sState is the result of trying tokens on k3s's data.
type k3sState struct {
	tried   []k3sconfig.Tokens
	at      time.Time
	tokens  *k3sconfig.Tokens
	version string
	problem string
}

// Describe implements backup.Config.Describe.
func (c *Collector) Describe(ctx context.Context) (_ archive.Config, problem string, _ error) {
	cfg := c.Current()
	cfg.Applications.Databases = config.WithoutCopies(cfg.Applications.Databases) // a recovery has no data for them
	d := archive.Config{
		Node: cfg.Name, Software: version.Version, Sections: map[string]string{}, Files: map[string][]byte{},
	}
	// The service runs without its file and some of its secrets, and reports that. So does the backup.
	if file, err := config.Read(c.Path); err == nil {
		d.File = string(file)
	}
	if major, err := os.ReadFile(filepath.Join(cfg.DataDir, "pgdata", "PG_VERSION")); err == nil {
		d.Postgres, _ = strconv.Atoi(strings.TrimSpace(string(major))) // PostgreSQL runs, so it is valid
	}
	sections := config.SectionsOf(cfg)
	for _, name := range sections.Names {
		d.Sections[name] = sections.Text(name)
	}
	for _, f := range cfg.Files() {
		if slices.ContainsFunc(sections.Names, func(name string) bool { return config.Under(f.Key, name) }) &&
			!config.IsMachineKey(f.Key) {
			if content, err := config.Read(f.Path); err == nil {
				d.Files[f.Path] = content
			}
		}
	}
	if err := c.checkK3s(ctx, cfg); err != nil {
		return d, "", err
	}
	d.K3s, d.K3sVersion = c.k3s.tokens, c.k3s.version

	copies, err := LoadCopies(cfg.DataDir)
	if err != nil {
		problem = fmt.Sprintf("the backup lacks the servers' configuration files: %v", err)
	}
	d.Hosts = copies.Servers
	return d, cmp.Or(c.k3s.problem, problem), nil
}

// knownTokens returns the tokens that the service can read. It has no access to k3s's own files.
func knownTokens(cfg config.Node) (all []k3sconfig.Tokens, _ error) {
	s, err := k3ssetup.LoadSettings(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	if s != nil {
		all = append(all, s.Tokens)
	}
	if cfg.Backup.K3sTokenFile != "" {
		token, err := k3sconfig.ReadToken(cfg.Backup.K3sTokenFile)
		if err != nil {
			return nil, fmt.Errorf("backup.k3s_token_file: %w", err)
		}
		all = append(all, k3sconfig.Tokens{Server: token}.Short())
	}
	return all, nil
}

// checkK3s finds the tokens that decrypt k3s's data, which change with k3s token rotate.
func (c *Collector) checkK3s(ctx context.Context, cfg config.Node) error {
	known, err := knownTokens(cfg)
	if err != nil || slices.Equal(known, c.k3s.tried) && time.Since(c.k3s.at) < recheckEvery {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	cluster, err := k3sdata.Read(ctx, c.Datastore)
	if err != nil {
		return err
	}
	next := k3sState{tried: known, at: time.Now(), version: cluster.ServerVersion()}
	var candidates []string
	for _, t := range known {
		next.tokens, candidates = &known[0], append(candidates, t.Server)
	}
	switch b, err := cluster.Bootstrap(candidates...); {
	case errors.Is(err, k3sdata.ErrWrongToken):
		next.problem = "the backup lacks k3s's current token, without which k3s can't use it: run shimctl backup setup again"
	case err != nil:
		next.problem = fmt.Sprintf("can't check that the backup has k3s's token: %v", err)
	case b != nil && b.ServerToken == "":
		next.problem = "can't check that the backup has k3s's token: " + k3sdata.UnknownFormat
	case b != nil:
		next.tokens = new(b.Tokens(known[0]))
	}
	c.k3s = next
	return nil
}
