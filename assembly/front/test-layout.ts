/** Sizes and offsets of a front's classes, for tests. Only the test builds include this file. */
import { Connection } from './conn';
import { Front } from './front';
import { Args } from './input/arg-list';
import { Output } from './output';
import { CurrentTransform } from './redis/transforms';
import { Step } from './redis/step';
import { PartialRequest } from './resp/request';

export { CONN_SHIFT } from './conn';
export const CONNECTION_BYTES = offsetof<Connection>();
export const CONNECTION_FLAGS = offsetof<Connection>('flags');

export const F_STATE_START = offsetof<Front>('maxKey');
export const F_STATE_END = offsetof<Front>();
export const F_OUTPUT_END = offsetof<Output>();
export const F_ARG_LIST_END = offsetof<Args>();
export const F_STEP_END = offsetof<Step>();
export const F_TRANSFORM_END = offsetof<CurrentTransform>();

export const RQ_BYTES = offsetof<PartialRequest>();
export const RQ_REST = offsetof<PartialRequest>('rest');
export const RQ_SKIPPED = offsetof<PartialRequest>('skipped');
export const RQ_SHOWN = offsetof<PartialRequest>('shown');
