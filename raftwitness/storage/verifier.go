package storage

import (
	"fmt"
	"os"
	"runtime/debug"
	"sync"
	"time"
)

// verifiedFor is how long reads rely on a verification if the file's size and time are unchanged.
// The pages were just read, so they come from the page cache rather than from the disk.
const verifiedFor = time.Second

// verifier keeps bbolt from using a damaged file; see pages.go. Damage is permanent for this process.
type verifier struct {
	path string
	file *os.File
	// damaged is closed when err is set.
	damaged chan struct{}

	mu    sync.Mutex // guards the fields below; it is never held during a write
	pages pageSums
	// verifiedAt is when the pages were last verified, and info is the file at that time.
	verifiedAt time.Time
	info       os.FileInfo
	err        error
}

// confirm calls check, and again if it fails. A second failure is damage.
func (v *verifier) confirm(check func() error) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.err != nil || check() == nil {
		return v.err
	}
	if err := check(); err != nil {
		v.err = fmt.Errorf("%s is damaged: %w", v.path, err)
		close(v.damaged)
	}
	return v.err
}

// load verifies a file that was just opened.
func (v *verifier) load() error {
	return v.confirm(func() (err error) {
		v.pages, err = readVerified(v.file, v.path+summarySuffix)
		return err
	})
}

// verify reads the pages, unless that was done within maxAge.
func (v *verifier) verify(maxAge time.Duration) error {
	return v.confirm(func() error {
		info, err := v.file.Stat()
		if err != nil {
			return err
		}
		if time.Since(v.verifiedAt) < maxAge && info.Size() == v.info.Size() && info.ModTime().Equal(v.info.ModTime()) {
			return nil
		}
		sums, err := v.pages.reread(v.file)
		if err == nil {
			err = v.pages.compare(sums)
		}
		if err == nil {
			v.verifiedAt, v.info = time.Now(), info
		}
		return err
	})
}

// run calls bbolt. A panic or a fault means damage that no checksum covered.
func (v *verifier) run(use func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = v.confirm(func() error { return fmt.Errorf("%v", r) })
		}
	}()
	return use()
}

// transact runs one transaction, and takes the checksums of the pages that it has written. Calls
// must not overlap.
func (v *verifier) transact(write func() error) error {
	if err := v.verify(0); err != nil {
		return err
	}
	writeErr := v.run(write)
	var next pageSums
	err := v.confirm(func() (err error) { // a failed transaction may be visible too
		if next, err = readPageSums(v.file); err == nil {
			err = v.pages.compare(next.sums)
		}
		if err == nil {
			v.pages = next
		}
		return err
	})
	if err != nil {
		return err
	}
	if writeErr == nil {
		next.save(v.path + summarySuffix)
	}
	return writeErr
}
