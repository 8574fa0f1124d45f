// Package observed has the parameters of conditions: what a part has found, as plain data. Package
// status/words has the sentences for each type.
//
// A condition's subject isn't repeated here. A string holds a name, a path or the text of an error, and
// several names are a list.
package observed
