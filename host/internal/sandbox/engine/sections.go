package engine

import (
	"unique"
	"unsafe"
)

// sections has the custom sections of a module, by name. Scripts carry the same library, so equal sections of all modules
// share their memory. Two sections have the same content exactly if they compare as equal.
type sections map[string]section

// section is the content of a custom section. The zero value stands for a section that does not exist.
type section = unique.Handle[string]

// keepSections copies the sections out of a module's bytes, which the engine does not keep.
func keepSections(all map[string][]byte) sections {
	kept := make(sections, len(all))
	for name, data := range all {
		kept[name] = unique.Make(string(data))
	}
	return kept
}

// text returns the content of a section. A guest may pass all of its memory as the name, which is not copied.
func (s sections) text(name []byte) (string, bool) {
	found, ok := s[string(name)]
	if !ok {
		return "", false
	}
	return found.Value(), true
}

// bytes is text for parsers. Other modules share the result, so it must not be changed.
func (s sections) bytes(name string) ([]byte, bool) {
	text, ok := s.text([]byte(name))
	return unsafe.Slice(unsafe.StringData(text), len(text)), ok
}

// names returns the section that names the module's functions, or nil.
func (s sections) names() []byte {
	names, _ := s.bytes("name")
	return names
}
