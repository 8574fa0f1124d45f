package words

var hostWords = table{
	entries:   hostEntries,
	sentences: []sentence{},
}

var hostEntries = entries{}
