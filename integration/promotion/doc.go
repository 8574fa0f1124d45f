// Package promotion tests the promotion of a PostgreSQL with recycled WAL, on a disk that counts
// flushes and can lose power.
package promotion
