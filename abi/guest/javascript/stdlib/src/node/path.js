const path = require("path-browserify");

// Packages for archives also check names for the roots of Windows.
const root = (name) => /^([\\/]{2}[^\\/]+[\\/]+[^\\/]+[\\/]?|[a-z]:[\\/]?|[\\/])?/i.exec(name)[0];
const rest = (name) => name.slice(root(name).length).replaceAll("\\", "/");
const absent = ["dirname", "extname", "format", "join", "relative", "resolve", "toNamespacedPath"];

path.win32 = {
  ...require("guesthand:absent").functions("path.win32", absent),
  sep: "\\",
  delimiter: ";",
  isAbsolute: (name) => /[\\/]/.test(root(name)),
  normalize(name) {
    const below = path.win32.isAbsolute(name) ? path.normalize(`/${rest(name)}`).slice(1) : path.normalize(rest(name));
    return (root(name) + below).replaceAll("/", "\\");
  },
  basename: (name, ending) => path.basename(rest(name), ending),
  parse(name) {
    const parts = path.parse(rest(name));
    return { ...parts, root: root(name), dir: name.slice(0, root(name).length + parts.dir.length) };
  },
};
path.toNamespacedPath = (name) => name;
const { format } = path;
path.format = (parts) => format(parts?.ext && parts.ext[0] !== "." ? { ...parts, ext: `.${parts.ext}` } : parts);

module.exports = path;
