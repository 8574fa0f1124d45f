package pgconf

import (
	"errors"

	"kineshim/postgres/statedir"
)

// WithoutSystemIndexes calls f while new sessions read the catalogs without their indexes. The same
// setting in a startup message would take effect only after the login. reload must have PostgreSQL read
// its configuration. A start ends the effect too, so it can't outlast a crash.
func (w *Writer) WithoutSystemIndexes(reload, f func() error) error {
	if err := w.restore(); err != nil {
		return err
	}
	w.keepAutoConf.Store(true)
	defer w.keepAutoConf.Store(false)
	if err := w.dir.WriteFile(w.autoConfPath(), []byte("ignore_system_indexes = on\n")); err != nil {
		return err
	}
	err := reload()
	if err == nil {
		err = f()
	}
	if w.EmptyAutoConf() != nil { // a removal works on a full disk too
		err = errors.Join(err, statedir.RemoveDurably(w.autoConfPath()))
	}
	return errors.Join(err, reload())
}

// AdmitOnlySuperuser refuses the other roles' logins until the next start.
func (w *Writer) AdmitOnlySuperuser(reload func() error) error {
	if err := w.write(w.HBAPath(), []byte(superuserHBA+"\n")); err != nil {
		return err
	}
	return reload()
}
