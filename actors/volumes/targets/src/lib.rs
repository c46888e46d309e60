//! The files of a backup target: a directory, S3 or SFTP.
