/** The header of a log record, which the leader fills in (src/core/log/record.ts). */

@unmanaged
export class LogHeader {
  magic: u32;
  headerCrc: u32;
  index: u64;
  term: u64;
  time: u64; // log time, in ms
  wall: u64; // the leader's date, in ms
  payloadBytes: u32;
  payloadCrc: u32;
  type: u8;
  format: u8;
}

// @ts-ignore: decorator
@inline
export function asLogHeader(at: usize): LogHeader {
  return changetype<LogHeader>(at);
}
