// Package store is the contract between backups and the places that keep them. Each subpackage
// implements it for one kind of destination.
package store

import (
	"context"
	"errors"
	"io"
	"strings"
)

// Marker is the object that setup creates at the top of a destination. A directory without it is
// probably an empty mount point, so stores with directories refuse to put any other object there.
const Marker = "kineshim-backup.json"

// Volumes is the folder with the repositories of volume backups. Names below it may have any depth,
// and List leaves them out: there can be far more of them than of all others.
const Volumes = "volumes"

var (
	// ErrNotFound is wrapped by Get's error for an object that doesn't exist.
	ErrNotFound = errors.New("the object doesn't exist")
	// ErrNoMarker is wrapped by errors about a destination that lacks Marker.
	ErrNoMarker = errors.New(Marker + " is missing")
	// ErrArchived is wrapped by the error for an object whose storage class can't be read.
	ErrArchived = errors.New("archived in a storage class that can't be read: restore it with the provider's tools, " +
		"and remove the bucket's rule that archives objects")
)

// Object is an entry of a listing.
type Object struct {
	Name string
	Size int64
	// Archived means that its storage class usually can't be read. Only ErrArchived proves that, because the
	// object may have been restored for some days.
	Archived bool
}

// IsFolder reports whether the entry stands for a folder.
func (o Object) IsFolder() bool { return strings.HasSuffix(o.Name, "/") }

// Store holds objects that are written once. A name is "FILE" or "FOLDER/FILE".
//
// It is safe for concurrent use. Every call, and every read of a result, returns soon after its
// context is done, even if the destination hangs. Errors never contain credentials.
type Store interface {
	// Put stores an object durably. After an error or a crash, the object is either complete or absent.
	// Memory use doesn't depend on its size.
	Put(ctx context.Context, name string, content io.ReaderAt, size int64) error
	// Get opens an object. ErrNotFound comes from Get itself, never from a read.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns all complete objects, in any order, including those that aren't ours. A folder
	// that can't be read is listed as "FOLDER/".
	List(ctx context.Context) ([]Object, error)
	// ListAfter returns the objects in the folder of "FOLDER/FILE" whose names sort after that one,
	// which need not exist. It may return others too.
	ListAfter(ctx context.Context, name string) ([]Object, error)
	// Delete removes an object. One that doesn't exist is no error.
	Delete(ctx context.Context, name string) error
	// Close releases connections.
	Close() error
}

// Tree is a Store that can also hold the repositories below Volumes.
type Tree interface {
	Store
	// GetRange returns exactly that part of an object, or an error. The length must be positive.
	GetRange(ctx context.Context, name string, offset int64, length int) ([]byte, error)
	// ListFolder returns the objects directly in a folder, and its subfolders as "FOLDER/SUBFOLDER/".
	// A folder that doesn't exist is empty, and one that can't be read is an error.
	ListFolder(ctx context.Context, folder string) ([]Object, error)
}
