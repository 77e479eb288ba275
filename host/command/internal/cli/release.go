package cli

// Release is the number of the release that this tree is, or leads to. The changelog begins with it, and .make/release reads it
// from this line.
const Release = "0.9.0"
