// Package maintenance keeps kine's table small and readable: it vacuums, defragments and reindexes
// the table while it is in use, and repairs one that is damaged or that an older kine can't read.
package maintenance
