package python

import (
	"bytes"
	"context"
	"errors"
	"path"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// mayNameDjangoFolders reports whether the project uses Django and seems to have settings for folders of templates or
// translations.
func (l *loader) mayNameDjangoFolders() bool {
	return l.contains("django") && slices.ContainsFunc(l.authored, func(source []byte) bool {
		return bytes.Contains(source, []byte("DIRS")) || bytes.Contains(source, []byte("LOCALE_PATHS"))
	})
}

// djangoFolders returns the folders of templates and translations that Django's settings name, as paths in the module. The
// settings are code, so they run in a module without any grant. values is the handler's config.
func (d dryRun) djangoFolders(ctx context.Context, values map[string]string) (places []string, err error) {
	found, err := d.run(ctx, engine.Config{Job: "build", Values: values}, findFolders)
	if err != nil {
		return nil, err
	}
	if found.Folders == nil && len(found.Obstacles) > 0 {
		return nil, errors.New(found.Obstacles[len(found.Obstacles)-1].What)
	}
	for _, folder := range found.Folders {
		places = append(places, path.Join("/", folder)[1:])
	}
	return places, nil
}
