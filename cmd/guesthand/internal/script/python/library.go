package python

import (
	"slices"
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
		if b.hasModule(name) || name == "sqlite3" { // linked must see that one
			delete(b.known, name)
		}
	}
	return err
}

// linked returns what takes the place of a package whose machine code the interpreter can bring along, or nil. found is
// what is installed under the name.
func linked(name string, found []guest.PythonModule) []guest.PythonModule {
	if name == "sqlite3" && found == nil {
		return []guest.PythonModule{{Name: "_sqlite3", File: "_sqlite3.so", Binary: true}}
	}
	i := slices.IndexFunc(found, func(m guest.PythonModule) bool { return m.Binary && m.Name == "PIL._imaging" })
	if i < 0 {
		return nil
	}
	// The interpreter also has Pillow's Python, because both parts must be of one version.
	return []guest.PythonModule{found[i],
		{File: "pillow-11.1.0.dist-info/METADATA", Source: []byte("Name: pillow\nVersion: 11.1.0\n")}}
}
