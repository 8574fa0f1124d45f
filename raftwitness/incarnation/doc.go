// Package incarnation keeps voters that have lost their state from voting.
//
// A voter whose Raft log was wiped has forgotten its votes and committed entries. One that was
// restored from an image has forgotten some of them. If two machines run copies of one directory,
// each votes without knowing what the other does. None of them can detect this by itself, so the
// other voters do.
//
// An incarnation of a voter is one run of it on its log. It has a number, which is incremented each
// time the log is opened, and a random nonce. Both are on disk before the voter sends its first
// message. In each hello, a voter claims which incarnation it is, and where its log ends ([Claim]).
// The others remember that ([Known]), and refuse, permanently, a claim that contradicts it
// ([Breach]). The data nodes also adopt each other's knowledge of the witness's run ([Known.Adopt]).
//
// A voter that has lost its identity too doesn't start at all: see package member.
//
// This package only evaluates claims. Package registry stores what is known.
package incarnation
