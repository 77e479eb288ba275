package python

import (
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// replaceable lists the standard modules that the first release of guesthand lacked. Handlers may have their own files with
// these names, and those files keep their precedence.
var replaceable = strings.Fields(`
	bdb bz2 cProfile cmd code codeop compileall dbm doctest ftplib getpass imaplib lzma mailbox modulefinder
	multiprocessing nturl2path pdb pickletools poplib profile pstats pty py_compile pyclbr pydoc pydoc_data
	rlcompleter smtplib socketserver sqlite3 symtable tabnanny this timeit trace tracemalloc tty unittest venv
	webbrowser wsgiref xmlrpc zipapp`)

// standardModules returns the names of the standard modules that a build need not look for on the search path.
func standardModules(path *searchPath) (map[string]bool, error) {
	names, err := guest.PythonLibrary()
	for _, name := range replaceable {
		if path.hasModule(name) || name == "sqlite3" { // the loader must see an import of sqlite3, to add its part in C
			delete(names, name)
		}
	}
	return names, err
}

// sqlite is a placeholder module that makes guest.Python link the part of sqlite3 that is written in C.
var sqlite = guest.PythonModule{Name: "_sqlite3", File: "_sqlite3.so", Binary: true}
