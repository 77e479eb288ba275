package python

import (
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// replaceable has the standard modules that the first release lacked. Handlers have their own files of these names.
var replaceable = strings.Fields(`
	bdb bz2 cProfile cmd code codeop compileall dbm doctest ftplib getpass imaplib lzma mailbox modulefinder
	multiprocessing nturl2path pdb pickletools poplib profile pstats pty py_compile pyclbr pydoc pydoc_data
	rlcompleter smtplib socketserver sqlite3 symtable tabnanny this timeit trace tracemalloc tty unittest venv
	webbrowser wsgiref xmlrpc zipapp`)

// useLibrary notes what Python itself has, so that the build does not look for it.
func (b *builder) useLibrary() (err error) {
	b.known, err = guest.PythonLibrary()
	for _, name := range replaceable {
		if b.hasModule(name) || name == "sqlite3" { // find must see that one
			delete(b.known, name)
		}
	}
	return err
}

// sqlite asks guest.Python for the part of sqlite3 that is in C.
var sqlite = guest.PythonModule{Name: "_sqlite3", File: "_sqlite3.so", Binary: true}
