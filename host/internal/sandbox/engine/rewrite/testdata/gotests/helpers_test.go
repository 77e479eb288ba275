package quick

// shouldPanic stands in for a helper of reflect's tests, whose file needs internal packages.
func shouldPanic(about string, f func()) {
	defer func() {
		if recover() == nil {
			panic("no panic about " + about)
		}
	}()
	f()
}
