package plugindir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// stamp identifies a version of a job's files without reading them.
type stamp struct {
	module, sidecar fileStamp
	file            string      // the module's path
	assigned        *Assignment // takes the place of the other fields
}

// fileStamp identifies the version of one file. Symbolic links are followed, so a link that points
// elsewhere is a new version. The zero value is an absent file.
type fileStamp struct {
	info os.FileInfo
	err  error // why the file's properties cannot be read
}

func (s stamp) same(t stamp) bool {
	return s.assigned == t.assigned && s.module.same(t.module) && s.sidecar.same(t.sidecar)
}

// absent reports whether the job lacks a version to load.
func (s stamp) absent() bool {
	if s.assigned != nil {
		return s.assigned.Read == nil
	}
	return s.module.absent()
}

func (f fileStamp) absent() bool { return f.info == nil && f.err == nil }

func (f fileStamp) same(g fileStamp) bool {
	switch {
	case f.err != nil || g.err != nil:
		return f.err != nil && g.err != nil && f.err.Error() == g.err.Error()
	case f.info == nil || g.info == nil:
		return f.info == nil && g.info == nil
	}
	// The change time also changes with the permissions. A file that could not be read is then
	// worth another try.
	return os.SameFile(f.info, g.info) &&
		f.info.Size() == g.info.Size() &&
		f.info.Mode() == g.info.Mode() &&
		f.info.ModTime().Equal(g.info.ModTime()) &&
		changeTime(f.info).Equal(changeTime(g.info))
}

// stampOf reads the stamps of a job's two files.
func stampOf(dir, job string) stamp { return stampWith(dir, job, filepath.Join(dir, job+moduleExt)) }

// stampWith is stampOf for a module in any file.
func stampWith(dir, job, file string) stamp {
	return stamp{
		file:    file,
		module:  stampFile(file),
		sidecar: stampFile(filepath.Join(dir, job+sidecarExt)),
	}
}

// stampFile needs one system call unless the path is a link. A directory with a thousand handlers
// calls it for each of them every second.
func stampFile(path string) fileStamp {
	fi, err := os.Lstat(path)
	link := err == nil && fi.Mode()&fs.ModeSymlink != 0
	if link {
		fi, err = os.Stat(path)
	}
	switch {
	case err == nil && fi.IsDir():
		return fileStamp{}
	case err == nil:
		return fileStamp{info: fi}
	case link || !errors.Is(err, fs.ErrNotExist): // a dangling link counts as an unreadable file
		return fileStamp{err: err}
	}
	return fileStamp{}
}
