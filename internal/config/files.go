package config

import "reflect"

// File is a file that the configuration names.
type File struct {
	Key, Path string
	// Program means that the service runs the file instead of reading it.
	Program bool
}

// IsSecret reports whether the file has a secret.
func (f File) IsSecret() bool { return secret.of(f.Key) }

// NeedsPrivacyCheck reports whether the file has a secret, whose mode no other check covers.
func (f File) NeedsPrivacyCheck() bool { return f.IsSecret() && !ownCheck.of(f.Key) }

// Files returns all files that the node reads or runs.
func (n *Node) Files() []File { return filesIn("", *n) }

// Files returns all files that the witness reads or runs.
func (w *Witness) Files() []File { return filesIn("", *w) }

// BackupFiles returns the files that the backup sections name.
func (n *Node) BackupFiles() []File {
	return filesIn("", Node{Backup: n.Backup, BackupKeyFile: n.BackupKeyFile})
}

// filesIn returns the files that a section, or a whole configuration, names.
func filesIn(key string, value any) (all []File) {
	walk(key, reflect.ValueOf(value), func(key string, v reflect.Value) {
		if !anyFile.of(key) {
			return
		}
		if v.Kind() == reflect.Slice && v.Len() > 0 { // a program with its arguments
			v = v.Index(0)
		}
		if v.Kind() == reflect.String && v.String() != "" {
			all = append(all, File{Key: key, Path: v.String(), Program: program.of(key)})
		}
	})
	return all
}
