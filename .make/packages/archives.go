package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// modified is the time of every file, so that builds are reproducible.
var modified = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// files are the contents of an archive, by name.
type files map[string]string

// collect reads the files of each pattern into its folder of the archive.
func collect(folders map[string]string) (files, error) {
	f := files{}
	for pattern, folder := range folders {
		paths, err := filepath.Glob(pattern)
		if err != nil {
			return nil, err
		}
		if len(paths) == 0 {
			return nil, fmt.Errorf("no file matches %s; run this in the root of the repository", pattern)
		}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			f[folder+filepath.Base(path)] = string(text)
		}
	}
	return f, nil
}

func (f files) names() []string { return slices.Sorted(maps.Keys(f)) }

func (f files) zip() ([]byte, error) {
	var b bytes.Buffer
	archive := zip.NewWriter(&b)
	for _, name := range f.names() {
		header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: modified}
		header.SetMode(0o644)
		w, err := archive.CreateHeader(header)
		if err != nil {
			return nil, err
		}
		if _, err := io.WriteString(w, f[name]); err != nil {
			return nil, err
		}
	}
	err := archive.Close()
	return b.Bytes(), err
}

func (f files) tarGzip(root string) ([]byte, error) {
	var b bytes.Buffer
	compressed := gzip.NewWriter(&b)
	archive := tar.NewWriter(compressed)
	for _, name := range f.names() {
		header := &tar.Header{Name: root + name, Size: int64(len(f[name])), Mode: 0o644, ModTime: modified}
		if err := archive.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := io.WriteString(archive, f[name]); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), compressed.Close())
	return b.Bytes(), err
}
