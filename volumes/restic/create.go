package restic

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// A server writes for at most claimTimeout after it has claimed the creation of the repository. Others
// remove a claim that they have seen for twice as long, so no clocks are compared.
const claimTimeout, claimPoll = 20 * time.Second, 2 * time.Second

// create creates the repository unless it exists. Two restic init at once would leave one's key with
// the other's config, so it runs in a local directory, and only one server's result is uploaded.
func (r *Repository) create(ctx context.Context) error {
	readConfig := func() error {
		_, err := r.get(ctx, config, "")
		return err
	}
	if err := (&server{repository: r}).retry(ctx, readConfig); !absent(err) {
		return err
	}

	dir, err := os.MkdirTemp("", "kineshim-restic-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if _, err := r.execute(ctx, dir, job{args: []string{"init", "--repository-version=2"}}); err != nil {
		return err
	}
	generated, err := os.ReadDir(filepath.Join(dir, keys))
	if err != nil {
		return err
	}
	files := []file{{kind: keys, id: generated[0].Name()}, {kind: config}}
	for i, f := range files {
		if files[i].content, err = os.ReadFile(filepath.Join(dir, f.kind, f.id)); err != nil {
			return err
		}
	}
	return r.alone(ctx, func(ctx context.Context) error { return r.install(ctx, files) })
}

// install stores the files of a new repository, in their order, unless another server was faster.
func (r *Repository) install(ctx context.Context, files []file) error {
	if _, err := r.get(ctx, config, ""); !absent(err) {
		return err
	}
	packs, err := r.list(ctx, data)
	if err != nil {
		return err
	}
	if len(packs) > 0 {
		return fmt.Errorf("%s is missing at the destination: bring it back, or move its folder away to start "+
			"a new repository", r.name(config, ""))
	}
	abandoned, err := r.list(ctx, keys)
	if err != nil {
		return err
	}
	for _, key := range abandoned {
		if err := r.remove(ctx, keys, key.ID); err != nil {
			return err
		}
	}
	for _, f := range files {
		if err := r.put(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// alone calls f once this process has the only claim. Many S3 services lack conditional writes.
func (r *Repository) alone(ctx context.Context, f func(context.Context) error) error {
	firstSeen := map[string]time.Time{}
	for {
		rivals, err := r.tryAlone(ctx, f)
		if err != nil || len(rivals) == 0 {
			return err
		}
		for _, rival := range rivals {
			if since, known := firstSeen[rival.ID]; !known {
				firstSeen[rival.ID] = time.Now()
			} else if time.Since(since) > 2*claimTimeout {
				if err := r.remove(ctx, claims, rival.ID); err != nil {
					return err
				}
			}
		}
		if err := sleep(ctx, rand.N(claimPoll)); err != nil {
			return err
		}
	}
}

func (r *Repository) tryAlone(ctx context.Context, f func(context.Context) error) (rivals []entry, err error) {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	id := fmt.Sprintf("%064x", rand.Uint64())
	if err := r.put(ctx, file{kind: claims, id: id}); err != nil {
		return nil, err
	}
	rivals, err = r.list(ctx, claims)
	rivals = slices.DeleteFunc(rivals, func(e entry) bool { return e.ID == id })
	if err == nil && len(rivals) == 0 {
		err = f(ctx)
	}
	return rivals, cmp.Or(err, r.remove(ctx, claims, id))
}
