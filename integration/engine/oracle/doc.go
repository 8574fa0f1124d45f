// Package oracle compares our etcd endpoint with etcd itself. Random sequences of operations run
// against both, one operation at a time, and every response must be equal, field by field.
// Sequences are data (see Op): a failure is reduced to the necessary operations and saved as a file
// with one JSON object per line, which later runs replay. The package has only tests.
package oracle
