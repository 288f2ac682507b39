// Package hook lets insitest call code of insi that is not part of its API.
package hook

// Drain is the function drain of insi. Its type cannot be named here, because insi imports this package.
var Drain any
