package lab

var spaceRows = []Row{}
