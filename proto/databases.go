package proto

// Find returns the database with that name, or nil.
func (r *ListDatabasesResponse) Find(name string) *DatabaseInfo {
	for _, d := range r.GetDatabases() {
		if d.GetName() == name {
			return d
		}
	}
	return nil
}
