package lab

var slowRows = []Row{}
