import { describe } from 'vitest';
import { countCosts } from './costs.js';

describe('the cost of collections', () => countCosts(1_000_000, 4));
