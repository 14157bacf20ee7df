// Package hint helps a person who guesses a command line. It gives the commands their aliases, and
// adds to a refusal the command, the option or the argument that was probably meant.
//
// Only aliases run. A few valid lines get a question first (doubts.go). All other guesses happen
// after a command has ended, and change only its message. They follow from the tree of commands,
// from the files and mounts of the machine (places.go), and from the tables of other systems' words
// in words.go and options_words.go.
package hint
