/** The rows of the geo commands. */

import { keyAfter, oneKey, secondKey } from '../redis-keys.js';
import { cost, groupOf } from '../redis-row.js';

const geo = groupOf('geo', 'geo');

const searchComplexity = 'O(N log N) for N elements in and around the area';

const unit = 'unit(M|KM|FT|MI)';
const point = 'longitude<double> latitude<double>';
const details = '[WITHCOORD] [WITHDIST] [WITHHASH]';
const addUsage = `key [condition(NX|XX)@6.2.0] [CH#change@6.2.0] longitude_latitude_member(${point} member)...`;
const area = `from(FROMMEMBER member|FROMLONLAT longitude_latitude(${point}))
  by(circle(BYRADIUS radius<double> ${unit})|box(BYBOX width<double> height<double> ${unit}))
  [order(ASC|DESC)] [count(COUNT count [ANY])]`;
const aroundPoint = `key ${point} radius<double> ${unit} ${details} [count(COUNT count [ANY@6.2.0])] [order(ASC|DESC)]`;
const aroundMember = `key member radius<double> ${unit} ${details} [count(COUNT count [ANY])] [order(ASC|DESC)]`;
const stores = '[STORE key] [STOREDIST key]';

const takesAny = ['6.2.0', 'Takes ANY'] as const;
const takesUpperCase = ['7.0.0', 'Takes units in upper case'] as const;

export const geoRows = [
  geo('geoadd', -5, 'write denyoom', 'write')
    .keys(oneKey, 'RW update')
    .history(['6.2.0', 'Takes NX, XX and CH'])
    .docs('3.2.0', cost.elements, addUsage, 'Adds members, or sets their positions'),
  geo('geopos', -2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .docs('3.2.0', cost.elements, 'key member...', 'Returns the positions of members'),
  geo('geohash', -2, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .docs('3.2.0', cost.elements, 'key member...', 'Returns the positions of members as geohashes'),
  geo('geodist', -4, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .docs('3.2.0', cost.log, `key member1 member2 [${unit}]`, 'Returns the distance between two members'),
  geo('geosearch', -7, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .history(takesUpperCase)
    .docs('6.2.0', searchComplexity, `key ${area} ${details}`, 'Returns the members in a circle or a box'),
  geo('geosearchstore', -8, 'write denyoom', 'store')
    .keys(oneKey, 'OW update')
    .keys(secondKey, 'RO access')
    .history(takesUpperCase)
    .docs('6.2.0', searchComplexity, `destination source ${area} [STOREDIST]`, 'Stores the result of GEOSEARCH'),
  geo('georadius', -6, 'write denyoom movablekeys', 'copy')
    .keys(oneKey, 'RO access')
    .keys(keyAfter('STORE', 6), 'OW update')
    .keys(keyAfter('STOREDIST', 6), 'OW update')
    .history(takesAny, takesUpperCase)
    .with({ successor: ['6.2.0', '`GEOSEARCH` or `GEOSEARCHSTORE`'] })
    .docs('3.2.0', searchComplexity, `${aroundPoint} ${stores}`, 'Returns or stores the members around a position'),
  geo('georadius_ro', -6, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .history(takesAny)
    .with({ successor: ['6.2.0', '`GEOSEARCH FROMLONLAT`'] })
    .docs('3.2.10', searchComplexity, aroundPoint, 'Returns the members around a position'),
  geo('georadiusbymember', -5, 'write denyoom movablekeys', 'copy')
    .keys(oneKey, 'RO access')
    .keys(keyAfter('STORE', 5), 'OW update')
    .keys(keyAfter('STOREDIST', 5), 'OW update')
    .history(takesUpperCase)
    .with({ successor: ['6.2.0', '`GEOSEARCH` or `GEOSEARCHSTORE`'] })
    .docs('3.2.0', searchComplexity, `${aroundMember} ${stores}`, 'Returns or stores the members around a member'),
  geo('georadiusbymember_ro', -5, 'readonly', 'read')
    .keys(oneKey, 'RO access')
    .with({ successor: ['6.2.0', '`GEOSEARCH FROMMEMBER`'] })
    .docs('3.2.10', searchComplexity, aroundMember, 'Returns the members around a member'),
];
