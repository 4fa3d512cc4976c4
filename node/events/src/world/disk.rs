//! Calls to a disk, and its faults.

crate::events! {
    [Step]
    DiskCreate "creates a file";
    DiskWrite { offset: u64, bytes: usize } "writes {bytes} bytes to a file";
    DiskSetLen { bytes: u64 } "sets the length of a file";
    DiskRename "renames a file";
    DiskLink "links a file";
    DiskRemove "removes a file or a directory";
    DiskSync { changes: u64 } "syncs a file";
    DiskSyncDir { changes: u64 } "syncs a directory";
    DiskSyncFailed { kept: u64, lost: u64 } "cannot sync a file";
    DiskFull { errno: u32 } "finds its disk full";
    DiskIoError { errno: u32 } "gets an I/O error from its disk";
    DiskRefused { errno: u32 } "gets error {errno} from its file system";
    DiskSlow { factor_bits: u64 } "its disk changes its speed";
    DiskStall { ns: u64 } "its disk stalls";
    DiskFailSyncs { times: u64 } "its disk will fail syncs: {times}";
    DiskFailReads { times: u64 } "its disk will fail reads: {times}";
    DiskFailWrites { times: u64 } "its disk will fail writes: {times}";
    DiskLoseWrites { times: u64 } "its disk will lose writes: {times}";
    DiskCapacity { bytes: u64 } "its disk changes its capacity";
    DiskFaultsEnd "its disk works again";
    DiskRot { offset: u64, bit: u32 } "a bit flips on its disk";
    DiskLostFile "its disk loses a file";
    DiskCutFile { bytes: u64 } "its disk loses the end of a file";
    DiskEdit "an operator changes files on its disk";
    DiskWipe "its disk is wiped";
    DiskRestore "its disk is rolled back";
}
