package catalogue

// GroupPin is the ID prefix of the pins that protect the members of a snapshot group. The group's
// name follows the prefix.
const GroupPin = "group/"

// RepairPin is the ID of the temporary pins that replace the pins lost with a catalog.
const RepairPin = "repair"
