// Preloaded into a node: its syncs succeed without writing anything.
int fsync(int file) { return file < 0 ? -1 : 0; }

int fdatasync(int file) { return fsync(file); }
