package vet

import (
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
)

// LackingPackages describes each installed package that a handler's own code goes on without, unless the configuration
// accepts that. Such code may drop a part of its work, and still succeed.
func LackingPackages(h *config.Handler, p declared.Program) (texts []string) {
	for _, d := range p.Of(declared.Lacks) {
		if !slices.Contains(h.OptionalPackages, d.Name) && !slices.Contains(h.OptionalPackages, "*") {
			texts = append(texts, fmt.Sprintf("%s cannot import the installed package %s, and goes on without it; "+
				"replace the package, or add %s to optional_packages", d.Note, d.Name, declared.Quote(d.Name)))
		}
	}
	return texts
}
